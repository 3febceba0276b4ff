"""Ends attempts."""
