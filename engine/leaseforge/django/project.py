"""All tasks and queues of a Django project, for `manage.py leaseforge worker`. Importing this module sets up Django."""

import sys
from importlib import import_module

from django.apps import apps
from django.conf import settings

from leaseforge.common.lazy_imports import resolve_lazy_imports
from leaseforge.django.aliases import declared_queues
from leaseforge.django.discovery import find_django_tasks, find_own_objects, import_task_modules

import_task_modules()
for config in apps.get_app_configs():
    if module := sys.modules.get(f"{config.name}.tasks"):
        resolve_lazy_imports(module)
# Celery's worker imports the views too, so projects have tasks in modules that only views import.
if urls := getattr(settings, "ROOT_URLCONF", None):
    import_module(urls)
# A worker runs the tasks that it finds among the variables of a module.
globals().update(find_own_objects() | find_django_tasks())
QUEUES = declared_queues()
