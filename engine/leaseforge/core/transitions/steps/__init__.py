"""Stores steps, waits and the children of steps."""
