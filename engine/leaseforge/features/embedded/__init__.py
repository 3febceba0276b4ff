"""A Redis-compatible server as a child process, for development and tests."""
