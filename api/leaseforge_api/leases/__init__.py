"""Running jobs and their leases: list, stack, restart."""
