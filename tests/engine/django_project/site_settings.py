"""The test passes its own settings as JSON."""

import json
import os

SECRET_KEY = "test"
INSTALLED_APPS = ["leaseforge.django", "django.contrib.auth", "django.contrib.contenttypes", "shop"]
ROOT_URLCONF = "shop.urls"
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db.sqlite3"}}
globals().update(json.loads(os.environ["SITE_SETTINGS"]))
