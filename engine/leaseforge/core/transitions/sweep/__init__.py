"""Maintains a queue: recovers lost jobs, promotes due ones and trims finished ones."""
