"""Finds, stores and closes incidents."""
