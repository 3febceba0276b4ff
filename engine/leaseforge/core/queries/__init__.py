"""Everything that only reads jobs and queues."""
