"""Defines a task that no tasks.py imports."""

import leaseforge

urlpatterns = []


@leaseforge.task
def beside_the_views() -> None:
    pass
