"""The output of a job, as server-sent events."""
