"""The event loop, threads, forks and lifespan of a process that runs tasks."""
