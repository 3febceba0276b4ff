"""Schedules: periodic jobs. For single jobs that wait for their time, see `scheduled`."""
