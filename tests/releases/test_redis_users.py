"""Redis users that still have the rules of the latest release."""

import pytest

from leaseforge import Client
from leaseforge.model.errors import ScriptFault
from leaseforge.model.steps import StepKind
from leaseforge.store.async_store import connect
from leaseforge.store.checks.probe import probe_job
from leaseforge.store.permissions import producer_permissions
from leaseforge.store.sync_store import connect_sync
from leaseforge_cli.commands.acl import user_rules
from tests.releases.dumps import FOLDER, LATEST
from tests.support.core_flow import core_flow
from tests.support.live_queue import LiveQueue
from tests.support.steps import start, start_children, suspend

USERS = [line.split()[1:] for line in (FOLDER / LATEST.commit / "redis-users.acl").read_text().splitlines()]


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as queue:
        yield queue


@pytest.fixture
def missing_rule():
    return None


@pytest.fixture
def url(queue, redis_url, missing_rule):
    """Creates the users. Returns the URL for a role."""
    for rules in USERS:
        queue.raw.execute_command("ACL", "SETUSER", *(rule for rule in rules if rule != missing_rule), "nopass")
    yield lambda role: redis_url.replace("//", f"//leaseforge-{role}:any@")
    queue.raw.acl_deluser(*(rules[0] for rules in USERS))


def test_steps_need_no_new_key_or_command(queue, url):
    asking, parent = start(queue), start(queue)
    suspend(queue, asking, StepKind.APPROVAL)
    start_children(queue, parent, ["elsewhere"])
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


@pytest.mark.parametrize("role", ["server", "worker", "producer", "gateway"])
def test_users_have_every_rule_that_a_start_checks(role):
    [old_rules] = [rules for rules in USERS if rules[0] == f"leaseforge-{role}"]

    assert set(user_rules()[f"leaseforge-{role}"].split()) <= set(old_rules)


def test_order_and_costs_need_no_new_key_or_command(url):
    with LiveQueue(url("worker")) as worker, Client(url("producer")) as producer, Client(url("reader")) as reader:
        producer.set_limits(worker.name, key_rate=1)
        first, held, _ = (
            producer.enqueue("echo", queue=worker.name, key="a", ordered=True, cost=900) for _ in range(3)
        )
        worker.claim(5)
        assert producer.cancel(held)
        [key] = reader.held_keys(worker.name)
        producer.set_limits(worker.name, key_rate=None)

    assert (key.first_job, key.held, key.rate_wait_seconds > 1) == (first.id, 1, True)


@pytest.mark.parametrize("role", ["producer", "gateway"])
async def test_the_scratch_job_of_a_start_needs_no_new_key(url, role):
    async with connect(url(role)) as store:
        finding = await probe_job(store.sender(), "scratch", producer_permissions().job_transitions)

    assert "a scratch job passed" in str(finding)


def test_reader_sees_a_queue_whose_outbox_has_jobs(queue, url):
    start_children(queue, start(queue), ["elsewhere"])

    with Client(url("reader")) as reader:
        assert reader.queue(queue.name).name == queue.name


@pytest.mark.parametrize("missing_rule", ["~lf:{*}:rate:*"])
def test_rule_that_a_script_misses_names_the_fix(url):
    with Client(url("producer")) as producer:
        producer.set_limits("mail", key_rate=1)
        producer.pause("mail", key="acme")
        producer.enqueue("echo", queue="mail", key="acme")
        with pytest.raises(ScriptFault, match="apply the output of `leaseforge acl`"):
            producer.resume("mail", key="acme")


@pytest.mark.parametrize("missing_rule", ["~lf:{*}:rate:*"])
def test_key_that_a_producer_with_a_missing_rule_resumes_is_not_left_held(queue, url):
    with Client(url("producer")) as producer:
        producer.set_limits(queue.name, key_rate=1)
        producer.pause(queue.name, key="acme")
        job = producer.enqueue("echo", queue=queue.name, key="acme")
        with pytest.raises(ScriptFault):
            producer.resume(queue.name, key="acme")

    assert [claim.id for claim in queue.claim(1)] == [job.id]
