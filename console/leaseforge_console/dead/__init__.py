"""Console area: dead."""
