"""Only the Django tasks of a project, for `leaseforge worker leaseforge.django.tasks`. Importing it sets up Django.

Other libraries import the `tasks` module of every installed app, so this one must be harmless in any process.
"""

from leaseforge.django.discovery import find_django_tasks, import_task_modules

import_task_modules()
# A worker runs the tasks that it finds among the variables of a module.
globals().update(find_django_tasks())
