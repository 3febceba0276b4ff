"""Hooks that Schemathesis loads in test_schema.py."""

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


def _with_integers(value):
    if isinstance(value, list):
        return [_with_integers(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value
