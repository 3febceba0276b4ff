"""One shared reader for everything that shows live data."""
