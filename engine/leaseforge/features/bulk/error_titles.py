"""Names the errors of an operation's jobs. Messages can have personal data, so only the error groups store them."""

from collections.abc import Sequence
from dataclasses import replace

from leaseforge.common.text import truncate
from leaseforge.core.queries.error_groups import error_groups_call
from leaseforge.features.bulk.model import BulkGroup, BulkOperation, BulkRequest
from leaseforge.model.error_group import ErrorGroup
from leaseforge.store.call import Pipeline, Plan

MAX_TITLE = 200
MAX_NAMED_ERRORS = 3


def name_error(group: ErrorGroup | None, *, with_message: bool) -> str:
    """Returns the title of one of an operation's errors."""
    if group is None or group.is_mixed:
        return "Various errors" if group else "Unknown error"
    return truncate(_title(group, with_message=with_message), MAX_TITLE)


def describe_selected_errors(request: BulkRequest, *, with_messages: bool) -> Plan[str]:
    """Names the first error groups that the request selects, or returns ""."""
    queues, selected = request.query.values("queue"), request.groups
    if not selected and len(queues) == 1:
        selected = tuple(BulkGroup(queues[0], key) for key in request.query.values("group"))
    groups = yield from _read_groups(selected[:MAX_NAMED_ERRORS])
    titles = [_title(group, with_message=with_messages) for group in groups if group]
    names = [_shorten(title, MAX_TITLE // len(titles)) for title in titles]
    more = len(selected) - len(names)
    return "; ".join(names) + (f" and {more} more" if names and more else "")


def add_messages(operation: BulkOperation) -> Plan[BulkOperation]:
    """Returns the operation with the messages that its error groups show now."""
    about = yield from describe_selected_errors(operation.order, with_messages=True)
    groups = yield from _read_groups([BulkGroup(error.queue, error.group) for error in operation.errors])
    errors = [
        replace(error, title=name_error(group, with_message=True)) if group else error
        for error, group in zip(operation.errors, groups, strict=True)
    ]
    return replace(
        operation, order=replace(operation.order, about=about or operation.order.about), errors=tuple(errors)
    )


def _read_groups(groups: Sequence[BulkGroup]) -> Plan[list[ErrorGroup | None]]:
    replies = yield from Pipeline([error_groups_call(each.queue, [each.group]) for each in groups])
    return [found[0] if found else None for found in replies]


def _title(group: ErrorGroup, *, with_message: bool) -> str:
    return (group if with_message else replace(group, message="")).title


def _shorten(text: str, limit: int) -> str:
    """Cuts a long text at the end of a word."""
    return text if len(text) <= limit else f"{text[:limit].rsplit(' ', 1)[0][: limit - 1]}…"
