"""Turns values into what an operator reads: numbers, times, payloads, tables and charts."""
