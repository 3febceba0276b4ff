"""Reads for one caller. They return only what this caller may see."""
