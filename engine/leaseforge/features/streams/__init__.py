"""The output that jobs emit while they run: writing it, and following it."""
