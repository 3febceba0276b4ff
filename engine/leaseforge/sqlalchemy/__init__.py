"""Commits jobs together with a SQLAlchemy session. Needs SQLAlchemy 2, which Leaseforge does not install."""

lazy from leaseforge.sqlalchemy.api import create_jobs_table, enqueue_on_commit, relay_from

__all__ = ["create_jobs_table", "enqueue_on_commit", "relay_from"]
