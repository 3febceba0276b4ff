"""The worker's side of streams."""
