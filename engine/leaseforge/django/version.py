"""The app and the backend import this first. `leaseforge.task` also works in a project with an older Django."""

import django

if django.VERSION < (6, 0):
    raise ImportError(f"Leaseforge needs Django 6.0 or later, not {django.get_version()}. Run: pip install 'django>=6'")
