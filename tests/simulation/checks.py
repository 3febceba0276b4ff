"""What must hold in every scenario. Each measure is a ratio, which `BOUNDS` limits."""

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from dataclasses import replace
from itertools import accumulate, combinations, permutations, product

from leaseforge_worker.claiming.poller import FRESH_BEHIND_BATCHES_S, FRESH_S
from leaseforge_worker.running.prefetch import PREFETCH_S
from tests.simulation.scenarios import KEYS, simulate

BOUNDS = {
    "busy slots": (0.9, None),
    "passing claims": (None, 1),
    "passing jobs": (None, 1),
    "error of a share": (None, 1),
    "limit used": (None, 1),
    "limit reached": (0.8, None),
    "one worker's share of a rate": (None, 0.5),
    "out of order": (None, 0),
    "claims with 40 workers": (None, 2),
    "claims of a job": (None, 1.5),
}


def measure(url, scenario):
    """Runs a scenario and those that it is compared with. Returns the worst value of each measure that applies."""
    record, values = simulate(url, scenario), defaultdict(list)
    backlogs = [queue for queue in scenario.queues if queue.is_open_backlog][: 1 if scenario.is_strict else None]
    if backlogs and all(queue.mean_s >= 0.01 for queue in backlogs):
        alone = min(busy_slots(scenario, simulate(url, scenario.alone(queue))) for queue in backlogs)
        values["busy slots"].append(busy_slots(scenario, record) / alone)
    if scenario.workers == 40:
        fewer = simulate(url, replace(scenario, workers=12))
        for queue in scenario.queues:
            if (few := claims_per_job(fewer, queue)) and (many := claims_per_job(record, queue)):
                values["claims with 40 workers"].append(many / few)
    for check in (check_order, check_waits, check_shares, check_limits, check_spread, check_attempts):
        for name, value in check(scenario, record):
            values[name].append(value)
    return {name: (max if BOUNDS[name][0] is None else min)(found) for name, found in values.items()}


def broken(values):
    """Returns the values that are out of their bounds."""
    return {
        name: round(value, 2)
        for name, value in values.items()
        if (value > BOUNDS[name][1] if BOUNDS[name][0] is None else value < BOUNDS[name][0])
    }


def busy_slots(scenario, record):
    """Counts each job with its run time and one round trip."""
    jobs = [job for job in record.jobs.values() if job.started_at is not None]
    return busy_time(jobs, scenario, record) / (scenario.workers * scenario.slots)


def busy_time(jobs, scenario, record):
    spans = ((job.started_at - scenario.round_trip_s, job.started_at + job.seconds) for job in jobs)
    last = record.end - scenario.round_trip_s
    return sum(max(0, min(end, last) - max(start, record.start)) for start, end in spans) / (last - record.start)


def claims_per_job(record, queue):
    """Counts the calls that ask for jobs, and each job that is claimed again. None if few jobs have started."""
    jobs = [job for job in record.started(queue.name) if job.started_at >= record.start]
    calls = sum(call.is_claim for call in record.exchanges if call.queue == queue.name and call.at >= record.start)
    # A call can bring 200 jobs. Up to one call for each job is no waste.
    return max(1, (calls + sum(len(job.claims) - 1 for job in jobs)) / len(jobs)) if len(jobs) >= 20 else None


def check_attempts(scenario, record):
    """A job that is claimed ahead and given back is claimed again. Quick and slow jobs count apart."""
    for queue, is_slow in product(scenario.queues, (False, True)):
        jobs = [job for job in record.enqueued(queue.name) if job.claims and (job.seconds > PREFETCH_S) == is_slow]
        if len(jobs) >= 20:
            yield "claims of a job", sum(len(job.claims) for job in jobs) / len(jobs)


def check_order(scenario, record):
    """Counts the claims of a later queue that leave after a poll could have found an earlier job.

    A worker gives other workers the jobs that it has no room for, so only a single one can show this.
    """
    for earlier, later in combinations(scenario.queues, 2) if scenario.is_strict and scenario.workers == 1 else ():
        if earlier.limit is None:
            times = sorted(call.sent_at for call in record.exchanges if call.queue == later.name and call.jobs)
            unseen_s = scenario.round_trip_s + (FRESH_S if later.mean_s >= 0.01 else FRESH_BEHIND_BATCHES_S)
            for job in record.enqueued(earlier.name):
                until = job.claims[0].sent_at if job.claims else record.end
                yield "passing claims", bisect_left(times, until) - bisect_right(times, job.enqueued_at + unseen_s)


def check_waits(scenario, record):
    """Counts the jobs of another queue that start while a job is the next of its queue. They may fill a few claims."""
    open_queues = [queue for queue in scenario.queues if queue.limit is None] if scenario.workers == 1 else []
    for queue, other in (combinations if scenario.is_strict else permutations)(open_queues, 2):
        claim = scenario.slots + min(400, scenario.slots * PREFETCH_S / max(other.mean_s, 0.0001))
        allowed = (3 + (0 if scenario.is_strict else other.weight / queue.weight)) * claim
        starts, last_start = [job.started_at for job in record.started(other.name)], 0
        for job in record.enqueued(queue.name):
            since, last_start = max(job.enqueued_at, last_start), job.started_at or record.end
            yield "passing jobs", (bisect_left(starts, last_start) - bisect_left(starts, since)) / allowed


def check_shares(scenario, record):
    """Backlogs get their weighted shares, give or take the last claims of each worker."""
    backlogs = [] if scenario.is_strict else [queue for queue in scenario.queues if queue.is_open_backlog]
    for pair in combinations(backlogs, 2):
        served, allowed = [], 0
        for queue in pair:
            served.append(sum(job.started_at >= record.start for job in record.started(queue.name)) / queue.weight)
            largest = max((call.jobs for call in record.exchanges if call.queue == queue.name), default=0)
            allowed += scenario.workers * max(1, largest) / queue.weight + 0.02 * served[-1]
        yield "error of a share", abs(served[0] - served[1]) / allowed


def check_limits(scenario, record):
    for queue in scenario.queues:
        jobs = record.started(queue.name)
        if queue.limit == "paused":
            yield "limit used", 2 * len(jobs)
        running, rate = scenario.running_limit(queue), scenario.rate_limit(queue)
        if not (running or rate):
            continue
        for key in {job.key for job in jobs}:
            own = [job for job in jobs if job.key == key]
            if running:
                changes = sorted(change for job in own for change in ((job.started_at, 1), (end_of(job), -1)))
                yield "limit used", max(accumulate(change for _, change in changes)) / running
            else:
                yield "limit used", used_rate(sorted(job.claims[-1].at for job in own), rate)
            if queue.limit == "ordered":
                yield "out of order", own != [job for job in record.enqueued(queue.name) if job.key == key][: len(own)]
        if can_reach_limit(scenario, queue):
            keys = 1 if queue.limit in ("max_running", "rate") else KEYS
            if running:
                yield "limit reached", busy_time(jobs, scenario, record) / (running * keys)
            else:
                started = sum(job.started_at >= record.start for job in jobs)
                yield "limit reached", (started + keys) / (rate * keys * (record.end - record.start))


def check_spread(scenario, record):
    """Jobs under a rate go to several workers. In one process they would slow each other down."""
    for queue in scenario.queues:
        if scenario.workers > 2 and scenario.rate_limit(queue):
            jobs = Counter(job.claims[-1].worker for job in record.started(queue.name))
            if jobs.total() >= 20:
                yield "one worker's share of a rate", max(jobs.values()) / jobs.total()


def end_of(job):
    return job.started_at + job.seconds - 1e-9


def used_rate(times, rate):
    """Returns the most starts in any period, against what the rate and a tenth of a second's saving allow."""
    excess = [number - at * rate for number, at in enumerate(times)]
    most = max(now - lowest for now, lowest in zip(excess, accumulate(excess, min), strict=True))
    return (most + 1) / (1 + rate * 0.102)  # Redis counts whole milliseconds


def can_reach_limit(scenario, queue):
    """Returns whether a queue has jobs for its limit, and gets a slot whenever it needs one."""
    others = [other for other in scenario.queues if other != queue and other.traffic != "empty"]
    rivals = [other for other in others if not scenario.is_strict or other.name < queue.name]
    return (
        queue.traffic == "backlog"
        and scenario.size >= 16
        and not any(other.limit is None and other.traffic in ("backlog", "burst") for other in rivals)
        and all(other.longest_s <= max(queue.mean_s, 0.01) for other in others if other.limit is None)
    )
