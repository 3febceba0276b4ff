"""Helpers for the tests of the adapter."""

from contextlib import contextmanager

import pytest

from leaseforge import Worker
from leaseforge.celery import app, current, signals


@contextmanager
def isolated_adapter():
    """The adapter keeps applications, tasks and receivers in globals, as Celery does."""
    with pytest.MonkeyPatch.context() as patch:
        for owner, name in ((app, "_shared"), (app, "_defined"), (current, "apps")):
            patch.setattr(owner, name, [])
        patch.setattr(current, "app", None)
        for each in vars(signals).values():
            if isinstance(each, signals.Signal):
                patch.setattr(each, "receivers", [])
        yield


def run_jobs(*tasks, **options):
    Worker(tasks, **options).run_until_idle(skip_delays=True)
