"""Layout 1 saves a view as one of three lists and the fields of its filter."""

from itertools import chain
from urllib.parse import parse_qsl, urlencode

from leaseforge.features.migrations.conversion import (
    AUTH_PREFIX,
    Conversion,
    ConversionContext,
    command_call,
    read_hash,
)
from leaseforge.features.migrations.stored_filters import query_from_link
from leaseforge.model.errors import BadInput
from leaseforge.store.call import Plan


def convert_views(context: ConversionContext) -> Plan[None]:
    """Turns each view into a search of the list `jobs`."""
    for member in (yield from command_call("SMEMBERS", f"{AUTH_PREFIX}accounts")):
        username = member.decode()
        key = f"{AUTH_PREFIX}views:{username}"
        stored = yield from read_hash(key)
        views = {view_id: text.split("\n", 3) for view_id, text in stored.items() if text.count("\n") >= 3}
        names = [name for _, _, name, _ in views.values()]
        converted = {}
        for view_id, (saved_at, list_name, name, link) in views.items():
            if link.startswith("q="):
                continue
            try:
                query = urlencode({"q": query_from_link(list_name, dict(parse_qsl(link)))})
            except BadInput as error:
                context.warn(f"{username} must save the view {name!r} again: {error}")
                continue
            # Each list had its own names. A name has at most 60 characters.
            unique_name = f"{name[:50]} ({list_name})" if names.count(name) > 1 and list_name != "jobs" else name
            converted[view_id] = "\n".join((saved_at, "jobs", unique_name, query))
        if converted:
            yield from command_call("HSET", key, *chain.from_iterable(converted.items()))
        context.advance(len(converted))


CONVERSION = Conversion("Convert saved views to searches", "view", 1, convert_views)
