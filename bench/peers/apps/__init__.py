"""Small applications with default settings, one for each queue, for the queues' own worker commands."""
