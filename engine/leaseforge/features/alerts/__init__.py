"""Storage of alert rules. Their meaning is in `leaseforge_api.alerts`."""
