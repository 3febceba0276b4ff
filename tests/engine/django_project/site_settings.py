"""The test passes its own settings as JSON."""

import json
import os

SECRET_KEY = "test"
INSTALLED_APPS = ["leaseforge.django", "django.contrib.auth", "django.contrib.contenttypes", "shop"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
ADMINS = [("Admin", "admin@example.com")]
EMAIL_BACKEND = "django.core.mail.backends.console.EmailBackend"
globals().update(json.loads(os.environ["SITE_SETTINGS"]))
