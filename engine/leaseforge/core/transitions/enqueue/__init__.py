"""Stores new jobs."""
