"""The alert rules page."""
