"""Celery's signals are not supported. Importing one raises an error that names its replacement."""

from leaseforge.celery.unsupported import SIGNALS, refuse_names

__getattr__ = refuse_names(__name__, SIGNALS)
