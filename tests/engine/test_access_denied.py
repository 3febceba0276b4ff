"""A call that Redis refuses names the fix, and can be told from an outage."""

import pytest

from leaseforge import Client, StoreAccessDenied, StoreUnavailable
from tests.support.raw_client import raw_client


@pytest.mark.one_server
def test_missing_permission_is_not_retried_and_is_still_store_unavailable(redis_url):
    with raw_client(redis_url) as admin:
        admin.execute_command("ACL", "SETUSER", "without-keys", "on", ">secret", "+@all")
        url = redis_url.replace("//", "//without-keys:secret@")
        try:
            with Client(url, timeout=3600) as client, pytest.raises(StoreUnavailable) as raised:
                client.enqueue("echo")
        finally:
            admin.acl_deluser("without-keys")

    assert isinstance(raised.value, StoreAccessDenied)
    assert "lacks a permission" in str(raised.value)
    assert "`leaseforge acl`" in str(raised.value)
