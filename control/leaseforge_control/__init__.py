"""What a server does apart from HTTP: actions, incidents, alerts, live state and background loops."""
