"""A claimed job, and the rules that decide its settlement."""
