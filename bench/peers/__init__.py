"""Compares Leaseforge with other job queues on one Redis server."""
