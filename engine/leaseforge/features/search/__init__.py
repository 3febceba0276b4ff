"""Finds and counts jobs. Lists, export and bulk operations share one query language and one matcher."""
