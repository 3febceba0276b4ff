"""All tasks and queues of a Django project, for `manage.py leaseforge worker`. Importing this module sets up Django."""

from leaseforge.django.discovery import find_django_tasks, find_own_objects, import_task_modules
from leaseforge.django.settings import declared_queues

import_task_modules()
# A worker runs the tasks that it finds among the variables of a module.
globals().update(find_own_objects() | find_django_tasks())
QUEUES = declared_queues()
