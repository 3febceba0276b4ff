"""Checks a deployment: its servers, its topology, and what the Redis user may do. The stores never import this."""
