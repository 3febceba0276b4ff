"""Notices when Postgres answers the commit of a step with a rollback, as it does after an error that was caught."""

_CLIENT_STATES = (None, "22000")
"""The SQLSTATE of errors that do not reach Postgres. asyncpg gives the second one to a bad parameter."""


class FailedCommits:
    """Follows the Postgres transactions of one step. `has_lost_writes`: the last one with writes did not commit."""

    def __init__(self) -> None:
        self.has_lost_writes = False
        self._has_failed: dict[object, bool] = {}
        """Has only the transactions with writes."""

    def begin(self, transaction: object) -> None:
        """Call it if the same object now stands for a new transaction."""
        self._has_failed.pop(transaction, None)

    def note_statement(self, transaction: object, *, has_changed_rows: bool) -> None:
        """Notes a success. After an error, only a rollback to a savepoint succeeds."""
        if has_changed_rows:
            self.has_lost_writes = False  # the step may have tried again, or recorded the failure
        if has_changed_rows or transaction in self._has_failed:
            self._has_failed[transaction] = False

    def note_error(self, transaction: object, error: BaseException | None) -> bool:
        """Notes an error of the driver. Returns whether a commit would now lose writes."""
        state = getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)
        if transaction in self._has_failed and state not in _CLIENT_STATES:
            self._has_failed[transaction] = True
        return self._has_failed.get(transaction, False)

    def note_commit(self, transaction: object) -> None:
        """Notes that the program asks for a commit."""
        self.has_lost_writes |= self._has_failed.pop(transaction, False)
