"""The test passes its own settings as JSON."""

import json
import os

SECRET_KEY = "test"
INSTALLED_APPS = ["leaseforge.django", "django.contrib.auth", "django.contrib.contenttypes", "shop"]
ROOT_URLCONF = "shop.urls"
DATABASES = {
    alias: {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{alias}.sqlite3"} for alias in ("default", "reports")
}
globals().update(json.loads(os.environ["SITE_SETTINGS"]))
