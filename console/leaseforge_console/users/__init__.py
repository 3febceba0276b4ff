"""Console area: users."""
