"""Storage of incidents. Their rules and records are in `leaseforge_api.incidents`."""
