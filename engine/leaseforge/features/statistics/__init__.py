"""Throughput and durations over time."""
