"""Operators' actions on many jobs: selected first, then carried out at a limited rate."""
