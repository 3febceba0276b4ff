"""Console area: job detail."""
