"""Steps work for Redis users that still have the rules of the last release."""

from leaseforge import Client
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
