"""Code that knows no job: settings, Redis URLs, sockets, text and times. It imports nothing else of Leaseforge."""
