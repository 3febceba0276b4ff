"""One job: its page, its actions, the payload editor and the form for a new job."""
