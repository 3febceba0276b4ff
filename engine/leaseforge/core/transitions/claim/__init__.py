"""Gives jobs to workers, and keeps their leases."""
