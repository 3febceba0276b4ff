"""Incidents: the problems that need an operator."""
