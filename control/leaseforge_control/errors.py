"""Errors that the API, the console and the gRPC gateway share."""

from leaseforge.model.errors import LeaseforgeError


class TooBusy(LeaseforgeError):
    """This process already handles as many requests of this kind as it accepts. Nothing was changed."""
