"""Random bulk actions on jobs that keep working, while the leading server is killed again and again."""

import asyncio
import random
import signal
import threading
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta

import asyncpg
import pytest

from leaseforge import Client
from tests.api.bulk import working_tasks as tasks
from tests.api.bulk.working_site import QUEUES, Site
from tests.engine.features.journal.conftest import execute
from tests.releases.add import checkout
from tests.releases.dumps import LATEST
from tests.support import eventually_sync
from tests.support.audit import audit_all
from tests.support.leaseforge_processes import LEASEFORGE, start_api_server, start_worker
from tests.support.processes import ProcessGroup
from tests.support.raw_client import raw_client
from tests.support.secure_redis import secure_url

CHANGES = ("reschedule", "reprioritise", "promote", "move")
# A line has one kind of removal. With two, returning only one kind would leave a gap.
REMOVALS = {"a": ("cancel",), "b": ("delete",), "c": ("cancel",), "d": ("delete",)}
RETURNED_STATE = {"requeue": "cancelled", "restore": "deleted", "retry": "dead"}


class RandomRun:
    """`envs` has the environment of each server and worker. The first is today's code."""

    def __init__(self, processes, redis_url, folder, chance, envs):
        self.processes, self.url, self.chance, self.envs = processes, redis_url, chance, envs
        self.client = Client(redis_url)
        self.site = Site(None, self.client, folder)
        self.servers = [start_api_server(processes, redis_url, env=envs[0])]
        self.admin = self.servers[0].login()
        self.servers.append(start_api_server(processes, redis_url, env=envs[-1]))
        self.site.http = self.servers[1].client(self.admin)
        self.jobs, self.moved, self.workers = {}, set(), []

    def start(self, events):
        self.events = range(events)
        for queue in QUEUES:
            self.client.set_limits(queue, max_running=100)
        for key in (*REMOVALS, "bystander"):
            self.add(f"key:{key}", [tasks.slow_event.job(key, number) for number in self.events])
        for tag in ("chosen", "bystander"):
            for task in (tasks.long_import, tasks.outage, tasks.fragile_parent):
                self.add(f"type:{task.name} tag:{tag}", [task.using(tags=[tag]).job() for _ in range(10)])
        for env in self.envs:
            env = env | {"EFFECTS": str(self.site.folder / "effects")}
            arguments = (tasks.__name__, "--queues", ",".join(QUEUES))
            self.workers.append(start_worker(self.processes, self.url, *arguments, env=env))

    @contextmanager
    def stall_workers(self):
        """Stops workers for moments, as a busy machine does."""
        chance, is_over = random.Random(self.chance.random()), threading.Event()

        def stall():
            while not is_over.wait(chance.uniform(0, 0.5)):
                worker = chance.choice(self.workers)
                worker.signal(signal.SIGSTOP)
                is_over.wait(chance.uniform(0, 0.2))
                worker.signal(signal.SIGCONT)

        thread = threading.Thread(target=stall)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()

    def remove_family(self, name):
        """Removes a random family that waits, in which any start is the fault of the removal.

        It has lines of parents, parents that are children in any queue, and a batch whose members are a line.
        """
        chance, leaves = self.chance, 0
        task = tasks.relative.using(tags=[name])
        for key in range(6):
            queues, width = chance.choices(QUEUES, k=chance.randint(0, 3)), chance.randint(1, 2)
            is_line = key < 4
            options = {"key": f"{name}-{key}", "ordered": True} if is_line else {}
            root = task.using(queue=chance.choice(QUEUES), **options)
            jobs = [root.job(name, queues, width) for _ in range(3 if is_line else 1)]
            if key % 2:
                self.client.batch(jobs, then=task.using(queue=chance.choice(QUEUES)).job(name, []))
            else:
                self.client.enqueue_many(jobs)
            leaves += width ** len(queues)
        action = chance.choice(["cancel", "delete"])

        assert self.site.remove_family(action, name, leaves=leaves, rate=chance.choice([20, 1000])) == [], action

        for action in ("delete", "erase"):
            self.site.run(self.site.count(action, f"tag:{name}"))

    def add(self, query, jobs):
        self.jobs[query] = {job.id for job in self.client.enqueue_many(jobs)}

    def act(self, *, kills):
        queries = [query for query in self.jobs if "bystander" not in query and (not kills or "key:" in query)]
        choices = [(action, query) for query in queries for action in self.useful_actions(query)]
        action, query = self.chance.choice(choices or [("promote", queries[0])])
        self.moved |= {query} if action == "move" else set()
        state = f" state:{RETURNED_STATE[action]}" if action in RETURNED_STATE else ""
        soon = {"at": (datetime.now(UTC) + timedelta(seconds=2)).isoformat()} if action == "reschedule" else {}
        operation = self.site.count(action, query + state, rate=100 if kills else 1000, **soon)

        self.site.start(operation)
        if kills:
            self.servers[0].process.signal(signal.SIGKILL)
            self.servers[0].process.wait()
        print(action, query, self.site.wait(operation, "done")["counts"], "killed" * kills)

        assert {job.id for job in self.client.jobs(f"operation:{operation['id']}")} <= self.jobs[query]
        eventually_sync(lambda: not any(job.cancel_requested for job in self.client.jobs("state:running")), within_s=60)
        if kills:
            self.replace_servers()

    def useful_actions(self, query):
        """Returning jobs is as likely as all other actions together, so that most jobs keep working."""
        states = dict(self.client.count_jobs(query).by_state)
        states["deleted"] = self.client.count_jobs(f"{query} state:deleted").total
        actions = [action for action, state in RETURNED_STATE.items() if states.get(state)] * 6
        if any(states.get(state) for state in ("ready", "scheduled", "retrying")):
            actions += [*REMOVALS.get(query.removeprefix("key:"), ("cancel", "delete")) * 2, *CHANGES]
        # A job that stayed behind would arrive after later ones in a second move.
        return [action for action in actions if action != "move" or query not in self.moved]

    def replace_servers(self):
        """Today's code leads again."""
        self.site.http.close()
        self.servers[1].process.signal(signal.SIGKILL)
        self.servers[1].process.wait()
        self.servers[0] = start_api_server(self.processes, self.url, env=self.envs[0])
        with self.servers[0].client(self.admin) as self.site.http:
            self.site.run(self.site.count("retry", "tag:none"))
        self.servers[1] = start_api_server(self.processes, self.url, env=self.envs[-1])
        self.site.http = self.servers[1].client(self.admin)

    def finish(self):
        """Returns all removed jobs. No job gets other help, so a line that is stuck stays so."""
        self.site.set("gate")

        def is_done():
            for action, state in RETURNED_STATE.items():
                if self.client.count_jobs(query := f"state:{state} -type:fragile_child").total:
                    self.site.run(self.site.count(action, query))
            return self.client.count_jobs("state:completed -type:fragile_child").total == total

        total = sum(map(len, self.jobs.values()))
        eventually_sync(is_done, within_s=180, every_s=0.2)

    def check(self):
        for key in (*REMOVALS, "bystander"):
            by_queue = [self.site.events(queue, key) for queue in QUEUES]
            assert by_queue == [sorted(numbers) for numbers in by_queue], key
            assert set(self.site.events(None, key)) == set(self.events), key
        moved = {job_id for query in self.moved for job_id in self.jobs[query]}
        assert {job.id for job in self.client.jobs("queue:target")} <= moved
        with raw_client(self.url) as raw:
            for queue in QUEUES:
                audit_all(raw, queue)


@pytest.fixture
def run(processes, redis_url, tmp_path, chance):
    def run(actions, *envs, start=processes):
        (tmp_path / "effects").touch()
        random_run = RandomRun(start, redis_url, tmp_path, chance, envs or [{}])
        with ExitStack() as stack:
            stack.callback(random_run.client.close)
            stack.callback(lambda: random_run.site.http.close())
            random_run.start(events=12 * actions)
            with random_run.stall_workers():
                for number in range(actions):
                    random_run.act(kills=number % 10 == 5)
                    if number % 3 == 0:
                        random_run.remove_family(f"family-{number}")
            random_run.finish()
            random_run.check()
        return {job_id for ids in random_run.jobs.values() for job_id in ids}

    return run


@pytest.mark.timeout(900)
@pytest.mark.parametrize("actions", [10, pytest.param(60, marks=pytest.mark.soak)])
def test_lines_keep_their_order_and_only_matching_jobs_change(run, actions):
    run(actions)


@pytest.fixture
def earlier(tmp_path_factory):
    """Starts processes, with the environment of the latest release. Forked processes would have today's code."""
    with checkout(LATEST.commit) as (_, env), ProcessGroup(tmp_path_factory.mktemp("earlier")) as start:
        yield start, {"PYTHONPATH": env["PYTHONPATH"]}


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_the_same_beside_a_server_and_a_worker_of_the_latest_release(run, earlier):
    start, env = earlier

    run(60, {}, env, start=start)


@pytest.mark.soak
@pytest.mark.timeout(900)
def test_the_same_with_the_journal(run, postgres, processes, redis_url):
    asyncio.run(execute(postgres.dsn(), "CREATE DATABASE random_actions"))
    env = {"LEASEFORGE_PG_DSN": postgres.dsn("random_actions")}
    for command in ("migrate", "enable"):
        url = {"LEASEFORGE_REDIS_URL": secure_url(redis_url, "server")}
        assert processes([*LEASEFORGE, "journal", command], env=env | url).wait() == 0

    async def read_unfinished(ids):
        connection = await asyncpg.connect(env["LEASEFORGE_PG_DSN"])
        rows = await connection.fetch("SELECT id::text, state FROM leaseforge.jobs WHERE state <> 'removed'")
        await connection.close()
        return ids.symmetric_difference(job_id for job_id, state in rows if job_id in ids and state == "completed")

    ids = run(60, env)

    eventually_sync(lambda: not asyncio.run(read_unfinished(ids)), within_s=60)
