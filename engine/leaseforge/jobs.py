"""The path of `leaseforge.model.jobs` in pickled objects, and in programs of earlier releases."""

from leaseforge.model.jobs import *  # noqa: F403
