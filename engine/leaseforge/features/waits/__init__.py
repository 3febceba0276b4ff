"""The jobs that wait at a step, in all queues."""
