"""Console area: bulk."""
