"""Every change of a job's or a queue's state: one Lua script each, and the Python that calls it."""
