"""Redis users that still have the rules of the last release."""

import pytest

from leaseforge import Client
from leaseforge.model.errors import ScriptFault
from leaseforge.model.steps import StepKind
from leaseforge.store.sync_store import connect_sync
from tests.releases.dumps import FOLDER
from tests.support.core_flow import core_flow
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children, suspend


def test_steps_need_no_new_key_or_command(redis_url):
    def url(role):
        return redis_url.replace("//", f"//leaseforge-{role}:any@")

    users = [line.split()[1:] for line in (FOLDER / "f5f4e919" / "redis-users.acl").read_text().splitlines()]
    with LiveQueue(redis_url) as queue:
        for rules in users:
            queue.raw.execute_command("ACL", "SETUSER", *rules, "nopass")
        asking, parent = start(queue), start(queue)
        suspend(queue, asking, StepKind.APPROVAL)
        start_children(queue, parent, ["elsewhere"])
        try:
            with (
                connect_sync(url("worker")) as worker,
                Client(url("producer")) as producer,
                Client(url("reader")) as reader,
            ):
                worker.run(core_flow("flow"))
                producer.signal(asking.id, "early")
                producer.decide(asking.id, "wait", approved=True)
                assert producer.cancel(parent.id)
                assert producer.requeue(parent.id, from_step="map")
                assert [step.state for step in reader.steps(asking.id)] == ["done"]
        finally:
            queue.raw.acl_deluser(*(rules[0] for rules in users))


def test_rule_that_a_script_misses_names_the_fix(redis_url):
    lines = (FOLDER / "f5f4e919" / "redis-users.acl").read_text().splitlines()
    [rules] = [line.split()[1:] for line in lines if line.startswith("user leaseforge-producer ")]
    with LiveQueue(redis_url) as queue:
        queue.raw.execute_command("ACL", "SETUSER", *rules, "nopass")
        try:
            with Client(redis_url.replace("//", "//leaseforge-producer:any@")) as producer:
                producer.set_limits("mail", key_rate=1)
                producer.pause("mail", key="acme")
                producer.enqueue("echo", queue="mail", key="acme")
                with pytest.raises(ScriptFault, match="apply the output of `leaseforge acl`"):
                    producer.resume("mail", key="acme")
        finally:
            queue.raw.acl_deluser(rules[0])


def test_key_that_a_producer_with_a_missing_rule_resumes_is_not_left_held(redis_url):
    lines = (FOLDER / "f5f4e919" / "redis-users.acl").read_text().splitlines()
    [rules] = [line.split()[1:] for line in lines if line.startswith("user leaseforge-producer ")]
    with LiveQueue(redis_url) as queue:
        queue.raw.execute_command("ACL", "SETUSER", *rules, "nopass")
        try:
            with Client(redis_url.replace("//", "//leaseforge-producer:any@")) as producer:
                producer.set_limits(queue.name, key_rate=1)
                producer.pause(queue.name, key="acme")
                job = producer.enqueue("echo", queue=queue.name, key="acme")
                with pytest.raises(ScriptFault):
                    producer.resume(queue.name, key="acme")
        finally:
            queue.raw.acl_deluser(rules[0])

        assert [claim.id for claim in queue.claim(1)] == [job.id]
