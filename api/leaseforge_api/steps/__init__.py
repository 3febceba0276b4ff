"""The steps of a job, its signals and approvals."""
