"""Forwards jobs and messages from one queue to another."""
