"""Console area: system."""
