"""For tasks that workers of both releases run."""

from leaseforge import Continue, Retry


def continue_with(**options):
    """Returns a `Continue`. In 1.6.0 that is a `Retry`, which a task must raise."""
    request = Continue(**options)
    if isinstance(request, Retry):
        raise request
    return request
