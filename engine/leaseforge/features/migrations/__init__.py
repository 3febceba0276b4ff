"""Converts the data of earlier releases to the current layout. `runner.py` runs the numbered conversions."""
