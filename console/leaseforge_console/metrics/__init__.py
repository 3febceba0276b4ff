"""Console area: metrics."""
