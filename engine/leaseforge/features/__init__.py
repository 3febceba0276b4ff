"""Features that stand on the core, one folder for each."""
