"""Background work of the server: bulk operations and statistics."""
