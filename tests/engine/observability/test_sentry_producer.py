"""The arguments of a failed call do not reach Sentry through our frames, in a program without a worker."""

import json
import sys

import pytest

from leaseforge import named_job
from tests.support import free_port
from tests.support.sentry import SENTRY_SETUP, sentry_events, use_sdk

TASKS = """
import asyncio, os, leaseforge
from leaseforge.celery import Celery, signals

@leaseforge.task
def create_mailbox(user: str, password: str): ...

@Celery("shop").task
def send_login(user, password): ...

leaseforge.configure(timeout=0.01)
client = leaseforge.Client(timeout=0.01)
"""
CALLS = """
def new_password():
    return os.environ["PASSWORD"]

def sign_up(call):
    plan = "pro"
    try:
        call()
    except Exception:
        sentry_sdk.capture_exception()

sign_up(lambda: create_mailbox.enqueue("ada", new_password()))
sign_up(lambda: create_mailbox.enqueue("ada", new_password(), "one too many"))
sign_up(lambda: asyncio.run(create_mailbox.aenqueue("ada", new_password())))
sign_up(lambda: client.enqueue("create_mailbox", {"user": "ada", "password": new_password()}))
sign_up(lambda: client.enqueue_many([create_mailbox.job("ada", new_password())]))
signals.before_task_publish.connect(lambda **_: sentry_sdk.capture_message("publishing"), weak=False)
sign_up(lambda: send_login.delay("ada", new_password()))
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "program"),
    [(3, TASKS + SENTRY_SETUP), pytest.param(2, SENTRY_SETUP + TASKS, marks=pytest.mark.system)],
    ids=["version 3, imported last", "version 2, imported first"],
)
def test_only_the_frames_of_the_application_have_variables(processes, tmp_path, version, program):
    use_sdk(version, tmp_path)
    (tmp_path / "shop.py").write_text(program + CALLS)
    env = {"LEASEFORGE_REDIS_URL": f"redis://127.0.0.1:{free_port()}", "PASSWORD": "canary", "LOG_EVENTS": "1"}

    process = processes([sys.executable, "shop.py"], cwd=tmp_path, env=env)

    assert process.wait() == 0, process.output()
    events = sentry_events(tmp_path)
    errors = [event["exception"]["values"][-1] for event in events if "exception" in event]
    assert [error["stacktrace"]["frames"][0]["vars"]["plan"] for error in errors] == ["'pro'"] * 6
    assert len(events) == 7
    assert "canary" not in json.dumps(events)


def test_repr_of_a_new_job_has_no_payload():
    assert "canary" not in repr(named_job("create_mailbox", {"password": "canary"}))
