"""Values and their rules: jobs, errors, limits, queries, schedules and settings. Nothing here calls Redis."""
