"""Hooks that Schemathesis loads in test_schema.py."""

from contextlib import suppress

import schemathesis


@schemathesis.hook
def map_query(_context, query):
    """Sends 3.0 as 3.

    JSON Schema and the server both count 3.0 as an integer. Schemathesis does too, unless another value of the query
    only becomes valid as text. Then it reads "3.0" with `int()`, fails, and expects a refusal.
    """
    if not isinstance(query, dict):
        return query
    return {name: _with_integers(value) for name, value in query.items()}


def _drop_replicated(body):
    if isinstance(body, dict) and body.get("durability") == "replicated":
        body["durability"] = "auto"
    for part in body.values() if isinstance(body, dict) else body if isinstance(body, list) else ():
        _drop_replicated(part)


def _with_integers(value):
    if isinstance(value, list):
        return [_with_integers(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


@schemathesis.hook
def before_call(_context, case, _kwargs):
    """Shortens a valid `wait`, because no worker ends the job. Asks for no replica, because this Redis has none."""
    _drop_replicated(case.body)
    with suppress(KeyError, TypeError, ValueError):
        if 0 < float(case.query["wait"]) <= 50 and not isinstance(case.query["wait"], bool):
            case.query["wait"] = 0.01
