"""Console area: queues."""
