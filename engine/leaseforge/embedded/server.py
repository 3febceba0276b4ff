"""The public path of the embedded server."""

from leaseforge.features.embedded.binary import EmbeddedServerError
from leaseforge.features.embedded.server import EmbeddedServer

__all__ = ["EmbeddedServer", "EmbeddedServerError"]
