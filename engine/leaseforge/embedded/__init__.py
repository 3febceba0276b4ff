"""The public path of the embedded server."""
