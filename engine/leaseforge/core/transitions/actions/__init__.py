"""Operators' actions on jobs and queues."""
