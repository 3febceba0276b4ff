"""Console area: leases."""
