"""Console area: login."""
