"""What operators do to jobs and queues."""
