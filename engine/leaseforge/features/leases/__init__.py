"""Lists the running jobs of all queues, and finds those that run too long."""
