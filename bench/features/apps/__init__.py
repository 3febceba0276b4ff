"""The applications that the rows use. Each function without parameters enqueues one job."""
