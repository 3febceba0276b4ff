"""Values and their rules: jobs, errors, limits, queries and schedules. Nothing here calls Redis."""
