"""The cost of each feature beside its floor: the simplest way to do the same work."""
