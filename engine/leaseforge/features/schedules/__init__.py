"""Schedules: jobs that are enqueued at fixed times."""
