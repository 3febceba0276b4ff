"""Console area: waits."""
