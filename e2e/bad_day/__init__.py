"""A trial before a release: busy workers go through an upgrade, an outage, a flood, crashes and a rollback."""
