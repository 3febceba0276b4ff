"""Routes for batches."""
