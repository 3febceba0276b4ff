"""The first release's name for `leaseforge_worker.demo.pdf`."""

from leaseforge.model.compat import warn
from leaseforge_worker.demo.pdf import one_page

__all__ = ["one_page"]

warn("leaseforge_worker.pdf", "leaseforge_worker.demo.pdf")
