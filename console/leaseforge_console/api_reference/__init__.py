"""Console area: API reference."""
