"""Console area: schedules."""
