"""Workers as Redis knows them: registration, reports, commands and the leases they hold."""
