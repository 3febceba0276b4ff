"""Console area: account."""
