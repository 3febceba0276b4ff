"""Each action on each kind of job, while real workers keep running. Effects are counted outside Redis."""

from collections import Counter

import pytest

from leaseforge import Client
from tests.api.bulk import working_tasks as tasks
from tests.api.bulk.working_site import LATER, QUEUES, Site
from tests.support import eventually_sync
from tests.support.leaseforge_processes import start_worker

KINDS = ("pages", "polling", "retries", "workflow", "parent", "held", "debounced")


@pytest.fixture
def site(api_server, processes, tmp_path):
    (tmp_path / "effects").touch()
    with Client(api_server.redis_url) as client, api_server.process.client(api_server.admin) as http:
        for queue in QUEUES:
            client.set_limits(queue, max_running=100)
        arguments = ("tests.api.bulk.working_tasks", "--queues", ",".join(QUEUES), "--concurrency", "4", "--drain", "0")
        start_worker(processes, api_server.redis_url, *arguments, env={"EFFECTS": str(tmp_path / "effects")})
        yield Site(http, client, tmp_path)


def count_and_let_jobs_go_on(site, action):
    """Counts a job of each kind. Each then goes on by itself, except that the debounced one gets a newer request."""
    client, options = site.client, {"tags": ["chosen"]}
    client.pause("side")
    jobs = {"parent": client.enqueue(tasks.parent.using(**options).job(["quick", "slow"]))}
    client.enqueue(tasks.blocker.job())
    site.wait_for("state:running type:blocker", 1)
    jobs["held"] = client.enqueue(tasks.plain.using(key="limited", key_limit=1, **options).job("held"))
    site.wait_for("state:held state:children", 2)
    client.pause("main")
    jobs |= {name: client.enqueue(getattr(tasks, name).using(**options).job()) for name in KINDS[:4]}
    debounced = tasks.plain.using(unique="burst", debounce=3600, **options)
    jobs["debounced"] = client.enqueue(debounced.job("debounced"))

    operation = site.count(action, "tag:chosen")

    assert operation["counts"]["total"] == len(KINDS)
    client.enqueue(debounced.job("debounced"))
    site.set("unblock")
    client.resume("main")
    client.resume("side")
    site.wait_for("state:completed type:child", 1)
    eventually_sync(lambda: len(site.names("waits")) == 6, within_s=60)
    site.wait_for("state:retrying", 6)
    eventually_sync(lambda: client.steps(jobs["parent"])[0].children[0].state == "completed", within_s=60)
    return operation, jobs


@pytest.mark.parametrize(
    ("action", "ends_in"),
    [
        ("cancel", {"debounced": "main"}),
        ("delete", {"debounced": "main"}),
        ("move", dict.fromkeys(KINDS, "target") | dict.fromkeys(["workflow", "parent", "debounced"], "main")),
    ],
)
def test_jobs_that_went_on_are_removed_or_moved(site, subtests, action, ends_in):
    operation, _ = count_and_let_jobs_go_on(site, action)

    site.run(operation)
    site.finish()

    for kind in KINDS:
        with subtests.test(kind):
            queues = [queue for queue, name, effect in site.effects() if (name, effect) == (kind, "ends")]
            assert queues == ([ends_in[kind]] if kind in ends_in else [])


@pytest.mark.parametrize("action", ["reschedule", "reprioritise"])
def test_jobs_that_went_on_are_changed(site, subtests, action):
    operation, jobs = count_and_let_jobs_go_on(site, action)

    site.run(operation)

    for kind in KINDS:
        with subtests.test(kind):
            job = site.client.job(jobs[kind])
            changes = {"reschedule": job.due_at == LATER, "reprioritise": job.priority == 7}
            assert [name for name, is_made in changes.items() if is_made] == ([] if kind == "debounced" else [action])
    site.finish()
    assert Counter(site.names("ends")) == Counter([*KINDS, "quick", "slow"])


def test_run_now_leaves_jobs_that_went_on(site):
    site.client.enqueue(tasks.pages.using(delay=3600).job())
    operation = site.count("promote", "queue:main")
    site.client.run_now(operation["sample"][0]["id"])
    site.wait_for("state:retrying", 1)

    assert site.run(operation)["counts"]["done"] == 0

    assert site.names("waits") == ["pages"]


def test_undo_continues_each_job_where_it_was(site):
    operation, _ = count_and_let_jobs_go_on(site, "delete")
    site.run(operation)

    site.run(site.count("restore", f"operation:{operation['id']}"))
    site.finish()

    assert Counter(site.names("ends")) == Counter([*KINDS, "quick", "slow"])
    assert (site.names("1"), site.names("charge")) == (["pages"], ["workflow"])


def test_cancel_stops_jobs_that_never_rest(site):
    site.client.enqueue_many(tasks.runaway.job() for _ in range(20))
    eventually_sync(lambda: len(site.effects()) > 60, within_s=60)

    assert site.run(site.count("cancel", "type:runaway"))["counts"]["done"] == 20

    site.wait_for("state:cancelled", 20)


def test_retry_of_all_dead_jobs_resumes_pages_steps_and_parents(site):
    site.set("broken", "gate")
    site.client.enqueue_many([tasks.pages.job(), tasks.workflow.job()])
    site.client.enqueue_many(tasks.parent.job([f"child-{number}"]) for number in range(8))
    site.wait_for("state:dead", 18)
    site.repair()
    parents = site.count("retry", "queue:main")

    site.run(site.count("retry", "queue:side"))
    site.wait_for("queue:side state:completed", 8)
    eventually_sync(lambda: not site.client.queue("side").outbox, within_s=60)
    site.run(parents)
    site.finish()

    children = [f"child-{number}" for number in range(8)]
    assert Counter(site.names("ends")) == Counter(["pages", "workflow", *["parent"] * 8, *children])
    assert (site.names("1"), site.names("charge")) == (["pages"], ["workflow"])


def start_line(site, count):
    site.client.enqueue_many(tasks.event.job(number) for number in range(count))
    site.wait_for("state:held", count - 1)


@pytest.mark.parametrize("action", ["cancel", "delete"])
def test_removal_lets_only_the_front_of_a_line_run(site, action):
    start_line(site, 150)

    operation = site.start(site.count(action, "key:acme", rate=200))
    site.set("gate")
    site.wait(operation, "done")
    site.finish()

    assert site.events() == list(range(len(site.events())))
    assert len(site.events()) < 150


def test_purge_lets_only_the_front_of_a_line_run(site):
    start_line(site, 3000)
    site.set("gate")

    purged = site.client.purge("main")
    site.finish()

    assert site.events() == list(range(3000 - purged))


@pytest.mark.parametrize("action", ["promote", "reschedule", "reprioritise"])
def test_changed_line_keeps_its_order(site, action):
    start_line(site, 40)

    operation = site.start(site.count(action, "key:acme", rate=100))
    site.set("gate")
    site.wait(operation, "done")
    site.finish()

    assert site.events() == list(range(40))


def test_retried_line_keeps_its_order(site):
    site.set("broken", "gate")
    site.client.enqueue_many(tasks.event.job(number) for number in range(40))
    site.wait_for("state:dead", 40)
    site.repair()

    site.run(site.count("retry", "key:acme", rate=60))
    site.finish()

    assert site.events() == list(range(40))


def test_undo_keeps_the_order_of_a_line(site):
    site.set("gate")
    site.client.pause("main")
    site.client.enqueue_many(tasks.event.job(number) for number in range(40))
    site.client.purge("main", action_id="mistake")
    site.client.resume("main")

    site.run(site.count("restore", "operation:mistake", rate=60))
    site.finish()

    assert site.events() == list(range(40))


def test_moved_line_keeps_its_order_and_leaves_only_its_running_job(site):
    start_line(site, 60)

    operation = site.start(site.count("move", "key:acme", rate=60))
    site.set("gate")
    site.wait(operation, "done")
    site.finish()

    assert (site.events("main"), site.events("target")) == ([0], list(range(1, 60)))


def test_edit_mends_a_line_that_a_bad_payload_blocks(site):
    jobs = site.client.enqueue_many(tasks.parse_event.job(number) for number in ("0", "one", "2", "3"))
    eventually_sync(lambda: site.client.job(jobs[1]).failures > 1, within_s=60)

    eventually_sync(lambda: site.client.edit(jobs[1], {"number": "1"}), within_s=60)

    site.client.result(jobs[3], timeout=60)
    assert site.events() == [0, 1, 2, 3]


def start_batch(site, members):
    """Its final job is in a queue that sorts after that of its members."""
    options = {"tags": ["chosen"]}
    jobs = [tasks.busy.using(**options).job(f"member-{number}") for number in range(members)]
    return site.client.batch(jobs, then=tasks.child.using(queue="target", **options).job("quick-then"))


def test_cancelled_batch_runs_no_member_to_its_end_and_not_its_final_job(site):
    site.client.pause("side")
    start_batch(site, 12)
    operation = site.count("cancel", "tag:chosen", rate=20)
    site.client.resume("side")
    eventually_sync(lambda: len(site.names("starts")) == 4, within_s=60)

    site.run(operation)
    eventually_sync(lambda: not site.client.queue("side").counts["running"], within_s=20)
    site.finish()

    assert site.names("ends") == []


def test_deletion_of_a_batch_that_stops_halfway_does_not_run_its_final_job(site):
    site.client.pause("side")
    start_batch(site, 3)
    operation = site.start(site.count("delete", "tag:chosen", rate=2))

    eventually_sync(lambda: site.read(operation)["counts"]["done"] >= 3, within_s=60)
    site.http.post(f"/api/bulk/{operation['id']}/abort")
    site.client.resume("side")
    site.finish()

    assert "quick-then" not in site.names("ends")


def test_moved_members_still_end_their_batch_once(site):
    site.client.pause("side")
    batch = start_batch(site, 3)

    site.run(site.count("move", f"batch:{batch.id}"))
    site.finish()
    site.run(site.count("requeue", f"batch:{batch.id}"))
    site.finish()

    assert Counter(site.names("ends")) == {"member-0": 2, "member-1": 2, "member-2": 2, "quick-then": 1}


@pytest.mark.parametrize(("key_limit", "running"), [(0, 4), (2, 2)], ids=["waiting for a slot", "held by a key"])
def test_cancelled_parent_starts_no_further_child(site, key_limit, running):
    parent = site.client.enqueue(tasks.busy_parent.job(150, key_limit))
    site.wait_for("type:busy", 150)
    site.wait_for("type:busy state:running", running)
    eventually_sync(lambda: len(site.names("starts")) == running, within_s=60)

    site.client.cancel(parent)

    site.wait_for("type:busy state:cancelled", 150)
    assert len(site.names("starts")) == running


@pytest.mark.parametrize("action", ["cancel", "delete"])
@pytest.mark.parametrize(("queue", "child_queue"), [("main", "main"), ("side", "main")])
def test_removal_wakes_no_ordered_workflow(site, action, queue, child_queue):
    workflows = [tasks.relative.using(queue=queue, key=f"key-{key}", ordered=True, tags=["flows"]) for key in range(10)]
    site.client.enqueue_many(workflow.job("flows", [child_queue], 2) for workflow in workflows * 2)

    assert site.remove_family(action, "flows", leaves=20, rate=30) == []


def test_retry_of_all_can_leave_out_the_children_of_refunded_orders(site):
    site.set("broken")
    site.client.enqueue_many(tasks.relative.job("order", ["side"]) for _ in range(10))
    site.client.enqueue(tasks.relative.job("parcel", []))
    site.wait_for("state:completed", 10)
    site.wait_for("state:dead", 11)
    site.repair()
    site.set("shipping")

    assert "10 jobs are children of a workflow." in " ".join(site.count("retry", "state:dead").get("warnings", ()))
    site.run(site.count("retry", "state:dead -family:child"))
    site.finish()

    assert site.names("ships") == ["parcel"]


def test_retried_final_job_starts_after_its_members(site):
    site.set("broken", "gate")
    site.client.batch([tasks.plain.job("member") for _ in range(40)], then=tasks.polling.job())
    site.wait_for("state:dead", 41)
    site.repair()

    site.run(site.count("retry", "state:dead", rate=40))
    site.finish()

    # It does not wait for the members, so it can pass those in the other three slots.
    assert site.names("ends").index("polling") >= 37


def test_cancel_catches_up_with_workers_that_are_ahead(site):
    site.client.pause("main")
    site.client.enqueue_many(tasks.child.using(queue="main").job("quick") for _ in range(200))
    site.client.enqueue_many(tasks.busy.using(queue="main").job("later") for _ in range(50))
    operation = site.count("cancel", "state:ready", rate=2)
    site.client.resume("main")
    site.wait_for("state:completed", 200)

    site.start(operation)

    # At its rate, the operation would need 100 seconds to pass the jobs that have run.
    eventually_sync(lambda: site.client.count_jobs("state:cancelled").total, within_s=60)
    site.http.post(f"/api/bulk/{operation['id']}/abort")


@pytest.mark.parametrize("isolated", [False, True], ids=["in the worker", "isolated"])
@pytest.mark.parametrize("verb", ["edit", "retry"])
def test_typo_in_an_edit_does_not_free_the_line(site, verb, isolated):
    client, event = site.client, tasks.isolated_event if isolated else tasks.typed_event
    first = client.enqueue(event.job(0, "for good" if verb == "retry" else "again"))
    eventually_sync(lambda: client.job(first).failures, within_s=60)
    client.pause("main", key="acme")
    *_, last = client.enqueue_many(event.job(number) for number in (1, 2, 3))

    typo = {"number": "0"}
    eventually_sync(
        lambda: client.edit(first, typo) if verb == "edit" else client.retry(first, payload=typo), within_s=60
    )
    client.resume("main", key="acme")

    def is_rejected_twice():
        job = client.job(first)
        return job.state == "dead" or [each.error.kind for each in job.history].count("bad_payload") > 1

    eventually_sync(is_rejected_twice, within_s=60)
    assert (client.job(first).state != "dead", site.events()) == (True, [])
    eventually_sync(lambda: client.edit(first, {"number": 0}), within_s=60)
    client.result(last, timeout=60)
    assert site.events() == [0, 1, 2, 3]
