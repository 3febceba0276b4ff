"""Console area: delayed."""
