"""Console area: steps."""
