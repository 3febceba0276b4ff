"""Enqueues and reads jobs for the API, the console and the gRPC gateway."""
