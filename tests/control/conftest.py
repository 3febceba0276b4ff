"""The tests of control use the server and the database of the API's tests."""

from tests.api.conftest import (  # noqa: F401
    _clean,
    accounts_by_role,
    admin,
    app,
    bearer,
    client,
    redis_client,
    redis_url,
    store,
    tokens,
)
