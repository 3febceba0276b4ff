"""The worker: claims jobs under leases, runs their tasks and settles the results.

Start reading at claiming/loop.py and running/attempt.py. pyproject.toml lists the floors: imports only point down.
"""
