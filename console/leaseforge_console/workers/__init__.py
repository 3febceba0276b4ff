"""Console area: workers."""
