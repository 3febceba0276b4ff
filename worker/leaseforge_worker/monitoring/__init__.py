"""Metrics, heartbeats and the Redis status of a worker."""
