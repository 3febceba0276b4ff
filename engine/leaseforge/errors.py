"""The path of `leaseforge.model.errors` in pickled objects, and in programs of earlier releases."""

from leaseforge.model.errors import *  # noqa: F403
