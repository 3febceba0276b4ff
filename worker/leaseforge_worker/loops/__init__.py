"""Background work of a worker: lease renewal, sweeps, progress, follow-ups and registration."""
