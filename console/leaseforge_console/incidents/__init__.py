"""Console area: incidents."""
