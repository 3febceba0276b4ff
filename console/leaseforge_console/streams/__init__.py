"""The output of a job on its page."""
