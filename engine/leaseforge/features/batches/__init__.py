"""Batches: a job (`then`) that waits until other jobs (its members) have ended."""
