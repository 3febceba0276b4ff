"""Console area: audit."""
