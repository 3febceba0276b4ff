"""Runs bulk operations over HTTP, and reads the effects of `working_tasks`."""

from datetime import UTC, datetime, timedelta

from tests.support import eventually_sync
from tests.support.processes import read_whole_lines

QUEUES = ("main", "side", "target")
LATER = datetime.now(UTC).replace(microsecond=0) + timedelta(days=1)
VALUES = {"move": {"to_queue": "target"}, "reprioritise": {"priority": 7}, "reschedule": {"at": LATER.isoformat()}}


class Site:
    """An operator's view of a server and a worker."""

    def __init__(self, http, client, folder):
        self.http, self.client, self.folder = http, client, folder

    def set(self, *flags):
        for flag in flags:
            (self.folder / flag).touch()

    def repair(self):
        (self.folder / "broken").unlink()

    def effects(self):
        return [tuple(line.split()) for line in read_whole_lines(self.folder / "effects")]

    def names(self, what):
        return [name for _, name, effect in self.effects() if effect == what]

    def events(self, queue=None, key="event"):
        return [int(number) for where, name, number in self.effects() if name == key and queue in (None, where)]

    def count(self, action, query, rate=1000, **values):
        body = {"action": action, "q": query, "rate_per_second": rate, **VALUES.get(action, {}), **values}
        return self.wait(self.http.post("/api/bulk", json=body).raise_for_status().json(), "ready")

    def start(self, operation):
        """Returns when the operation has handled a job, if it has any."""
        self.http.post(f"/api/bulk/{operation['id']}/run").raise_for_status()
        total = operation["counts"]["total"]
        eventually_sync(lambda: self.read(operation)["counts"]["left"] < max(total, 1), within_s=60)
        return operation

    def run(self, operation):
        return self.wait(self.start(operation), "done")

    def read(self, operation):
        return self.http.get(f"/api/bulk/{operation['id']}").json()

    def wait(self, operation, state):
        eventually_sync(lambda: self.read(operation)["state"] == state, within_s=60)
        return self.read(operation)

    def wait_for(self, query, count):
        eventually_sync(lambda: self.client.count_jobs(query).total == count, within_s=60)

    def remove_family(self, action, family, *, leaves, rate):
        """Removes a family that has come to rest, and returns the effects that it has had since."""
        self.wait_for(f"tag:{family} state:retrying", leaves)
        self.wait_for(f"tag:{family} state:ready state:running", 0)
        before = len(self.effects())

        self.run(self.count(action, f"tag:{family}", rate=rate))

        self.wait_for(f"tag:{family} -state:cancelled -state:deleted -state:completed -state:dead", 0)
        return [effect for effect in self.effects()[before:] if effect[1] == family]

    def finish(self):
        """Lets every job that is left run to its end."""
        self.set("gate", "unblock")

        def is_idle():
            for job in self.client.jobs("state:scheduled state:retrying"):
                if not job.waits_for:
                    self.client.run_now(job.id)
            queues = self.client.queues()
            states = ("ready", "running", "scheduled", "retrying")
            return not any(queue.counts[state] for queue in queues for state in states)

        eventually_sync(is_idle, within_s=90)
