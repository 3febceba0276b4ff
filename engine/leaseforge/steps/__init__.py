"""The steps of a task: replays the stored ones, runs new ones, and ends the attempt at a wait. Start at `api`."""
