"""One program for each job queue. `protocol.py` describes what they read and print."""
