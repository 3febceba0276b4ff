"""Console area: tokens."""
