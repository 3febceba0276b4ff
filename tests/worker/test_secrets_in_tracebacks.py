"""Error trackers send the local variables of a traceback. None of ours shows the password of Redis."""

import json

import pytest

from leaseforge import Client
from tests.support import eventually_sync
from tests.support.leaseforge_processes import LEASEFORGE
from tests.support.raw_client import raw_client
from tests.support.sentry import SENTRY_SETUP, sentry_events
from tests.support.servers import chosen_binary, launch_server

pytestmark = pytest.mark.slow

PASSWORD = "canary7c1f"
TASKS = """
import contextvars, os, sys, traceback
import leaseforge
from leaseforge import task

def fail():
    # Sentry reads a Context of the worker in this way by itself.
    variables = dict(contextvars.copy_context())
    callers = [repr(frame.f_locals) for frame, _ in traceback.walk_stack(sys._getframe())]
    raise LookupError(callers)

@task
def thread(): fail()
@task
async def coroutine(): fail()
@task(isolate=True)
def isolated(): fail()
@task
def bad_enqueue(): thread.using(queue="no such name!").enqueue()
@task
def refused_login():
    os.environ["LEASEFORGE_REDIS_URL"] = os.environ["LEASEFORGE_REDIS_URL"].replace("//default:", "//stranger:")
    leaseforge.Client(timeout=0.1).queues()
"""
TYPES = ("thread", "coroutine", "isolated", "bad_enqueue", "refused_login")


@pytest.fixture
def url(tmp_path):
    server = launch_server(tmp_path, chosen_binary())
    with raw_client(f"redis://127.0.0.1:{server.port}") as client:
        client.config_set("requirepass", PASSWORD)
    yield f"redis://default:{PASSWORD}@127.0.0.1:{server.port}"
    server.stop()


def test_sentry_gets_no_password(url, tmp_path, processes):
    (tmp_path / "shop.py").write_text(SENTRY_SETUP + TASKS)
    env = {"LEASEFORGE_REDIS_URL": url, "LEASEFORGE_METRICS_ADDR": "off", "LOG_EVENTS": "1"}
    with Client(url) as client:
        for name in TYPES:
            client.enqueue(name, max_attempts=1)

    processes([*LEASEFORGE, "worker", "shop", "--concurrency", "1"], cwd=tmp_path, env=env)
    eventually_sync(lambda: len(sentry_events(tmp_path)) == len(TYPES), within_s=60)

    errors = [error for event in sentry_events(tmp_path) for error in event["exception"]["values"]]
    frames = [frame for error in errors for frame in error["stacktrace"]["frames"]]
    assert {"LookupError", "BadInput", "AuthenticationError"} <= {error["type"] for error in errors}
    assert any(frame.get("vars") for frame in frames)
    assert [
        (frame["function"], name)
        for frame in frames
        for name, value in frame.get("vars", {}).items()
        if PASSWORD in json.dumps(value)
    ] == []
    assert not [error for error in errors if PASSWORD in error["value"]]
