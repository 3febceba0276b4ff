"""Console area: search."""
