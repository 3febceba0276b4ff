"""Commits jobs together with the rows of a database transaction.

The transaction writes each job to a table. After the commit, the same process stores the jobs of the committed rows
and deletes those. A relay does that for the rows that a crash or an outage leaves. Nothing is locked: any process may
send any committed row, because Redis keeps a receipt for each, and answers a repeat with it.
"""
