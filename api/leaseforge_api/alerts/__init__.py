"""Alerts: messages to people when an incident opens or closes."""
