"""Gives claimed jobs a slot, runs their attempts and stops them."""
