"""The server's work apart from HTTP: actions, incidents, alerts, live state and background loops."""
