"""One cause has one text, and no text has a password. tests/cluster/redis_py provokes real errors."""

import tempfile
import traceback

import pytest
import redis.exceptions as faults

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.core.queries.queues import list_queue_names
from leaseforge.model.errors import StoreUnavailable
from leaseforge.store.call import GroupByServer
from leaseforge.store.error_text import hide_passwords
from leaseforge.store.retry import to_store_error
from leaseforge.store.sync_store import connect_sync
from tests.engine.store.any_store import open_store
from tests.support.ports import free_port

IN_HANDSHAKE = "the server closed the connection in the TLS handshake, as Redis does at maxclients"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", "no answer in time"),
        ("Timeout reading from redis:6379", "no answer in time"),
        ("Timeout connecting to server", "no answer in time"),
        ("Timed out closing connection after 5.0", "no answer in time"),
        ("Error connecting to redis:6379", IN_HANDSHAKE),
        ("Error 104 connecting to redis:6379. Connection reset by peer.", IN_HANDSHAKE),
        ("Error 8 connecting to redis:6379. [SSL: UNEXPECTED_EOF_WHILE_READING] EOF occurred.", IN_HANDSHAKE),
        ("Connection closed by the server before write", "the server closed the connection"),
        ("Connection closed by server.", "the server closed the connection"),
        ("Error while reading from redis:6379 : (104, 'Connection reset by peer')", "the server closed the connection"),
        (
            "Error -2 connecting to db:1. Name not known.",
            "cannot connect to db:1. Name not known.",
        ),
    ],
)
def test_each_cause_has_one_text(text, expected):
    assert str(to_store_error(faults.ConnectionError(text))) == f"Redis is not available: {expected}"


@pytest.mark.parametrize(
    ("scheme", "expected"),
    [
        ("redis", "cannot connect to 127.0.0.1:{port}. Connection refused."),
        ("cluster", "no node of the cluster is usable: Connection refused"),
    ],
)
async def test_both_stores_have_the_same_text_for_a_closed_port(kind, scheme, expected):
    port = free_port()
    store = open_store(kind, f"{scheme}://127.0.0.1:{port}", retry_s=0.0)

    with pytest.raises(StoreUnavailable) as caught:
        await store.run(list_queue_names())

    await store.aclose()
    assert str(caught.value) == f"Redis is not available: {expected.format(port=port)}"


def test_key_of_another_certificate_is_not_called_a_wrong_host():
    text = "Error 11 connecting to redis:6379. [X509: KEY_VALUES_MISMATCH] key values mismatch (_ssl.c:3926)."

    assert "keyfile does not belong" in str(to_store_error(faults.ConnectionError(text)))


def test_grouping_queues_raises_our_error_without_a_cluster():
    def plan():
        yield GroupByServer(["default"])

    with connect_sync(f"cluster://127.0.0.1:{free_port()}") as store, pytest.raises(StoreUnavailable):
        store.run(plan())


@pytest.mark.parametrize("url", ["unix://{folder}/r&password=canary", "sentinel://{host}/r&sentinel_password=canary"])
async def test_password_in_the_path_is_accepted_but_not_shown(kind, url):
    with tempfile.TemporaryDirectory() as folder:  # the path of a socket must be short
        url = url.format(folder=folder, host=f"127.0.0.1:{free_port()}")
        store = open_store(kind, url, retry_s=0.0)

        with pytest.raises(StoreUnavailable, match=r"password=\[masked\]") as caught:
            await store.run(list_queue_names())

    await store.aclose()
    assert "canary" not in f"{parse_redis_url(url)} {traceback.format_exception(caught.value)}"


def test_passwords_are_hidden_in_any_text_of_redis_py_but_not_in_the_callers_exception():
    address = parse_redis_url("sentinel://:first-secret@localhost/jobs?sentinel_password=second-secret")
    error, cause = faults.RedisClusterException("first-secret"), faults.ResponseError("a second-secret")
    own = KeyError("first-secret")
    error.__cause__, cause.__context__ = cause, own

    hide_passwords(error, address)

    assert (str(error), str(cause), own.args) == ("[masked]", "a [masked]", ("first-secret",))


def test_a_password_that_is_an_ordinary_word_leaves_the_text_whole():
    error = faults.AuthenticationError("invalid username-password pair")

    hide_passwords(error, parse_redis_url("redis://:password@localhost"))

    assert str(error) == "invalid username-password pair"
