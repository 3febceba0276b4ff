"""Lists and counts of random queries equal those of a plain loop over all jobs."""

import random
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import replace

import pytest

from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.core.transitions.actions.jobs import cancel_job, delete_job
from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.features.search import counts
from leaseforge.features.search.counts import count_jobs
from leaseforge.model import limits
from leaseforge.model.jobs import Job
from leaseforge.model.query import Term, parse_query
from leaseforge.model.states import JobState
from leaseforge.model.validation import new_job
from tests.engine.features.search.test_find import pages
from tests.support.live_queue import LiveQueue

pytestmark = pytest.mark.slow

VALUES: dict[str, Callable[[Job], list[str | None]]] = {
    "id": lambda job: [job.id],
    "queue": lambda job: [job.queue],
    "state": lambda job: [job.state.value],
    "type": lambda job: [job.type],
    "creator": lambda job: [job.created_by],
    "family": lambda job: [job.root],
    "batch": lambda job: [job.batch],
    "key": lambda job: [job.key],
    "tag": lambda job: [*job.tags, *job.search],
    "order": lambda job: [tag.removeprefix("order:") for tag in job.search],
    "": lambda job: [job.id, *job.tags, *(tag.removeprefix("order:") for tag in job.search)],
    "group": lambda job: [job.group if job.state is JobState.DEAD else None],
    "error": lambda job: [job.error.kind if job.error else None],
    "priority": lambda job: [f"{low}..{low + 1}" for low in (job.priority - 1, job.priority)],
    "created": lambda job: ["1h"],
    "finished": lambda job: ["1h" if job.finished_at else None],
}
"""The values under which a job is found, by name."""


def fill(queue: LiveQueue, rng: random.Random) -> list[Job]:
    relatives = [None, *(f"0000000{number}-0000-4000-8000-000000000000" for number in (1, 2))]
    new = [
        replace(
            new_job(
                rng.choice(["mail", "mail:eu", "charge"]),
                queue=queue.name,
                priority=rng.randint(-2, 2),
                delay_ms=rng.choice([0, 0, 0, 600_000]),
                tags=rng.sample(["vip", 'a "b"', "1"], rng.randint(0, 2)),
                created_by=rng.choice([None, "ci", "ann"]),
            ),
            search=(f"order:{rng.randint(1, 4)}",),
            root=rng.choice(relatives),
            batch=rng.choice(relatives),
            key=rng.choice([None, "acme", "hooli"]),
        )
        for _ in range(40)
    ]
    queue.run(enqueue_jobs(new))
    claims = queue.claim(18)
    for claim in claims[:4]:
        queue.settle(claim, Outcome.COMPLETE)
    for number, claim in enumerate(claims[4:15]):
        kind = rng.choice(["KeyError", "OSError"])
        queue.settle(claim, Outcome.FAIL, error_kind=kind, max_attempts=1 if number < 8 else 5)
    waiting = queue.ready()
    queue.run(cancel_job(waiting[0], action_id="cancel"))
    for job_id in (waiting[1], claims[0].id, claims[4].id):
        queue.run(delete_job(job_id))
    return [job for state in JobState for job in queue.jobs(state)]


@pytest.fixture
def jobs(live_queue: LiveQueue) -> Iterator[list[Job]]:
    rng = random.Random(1)
    live_queue.run(publish_search_fields({"mail": ["order"]}))
    with LiveQueue(live_queue.url, "other") as other:
        yield fill(live_queue, rng) + fill(other, rng)


def random_terms(jobs: list[Job], rng: random.Random) -> list[Term]:
    terms = []
    for name in rng.sample([*VALUES, "state", "tag"], rng.randint(1, 3)):
        values = [value for job in jobs for value in VALUES[name](job) if value]
        terms += [Term(name, rng.choice(values), rng.choice(["", "", "", "-", "+"])) for _ in range(rng.randint(1, 2))]
    return terms


def matches(job: Job, terms: list[Term]) -> bool:
    required = {term.name for term in terms if term.sign != "-"}
    if job.state is JobState.DELETED and not required & {"state", "id", "tag", "order", "family", "batch", ""}:
        return False
    for term in terms:
        is_choice = term.name and not term.sign
        choices = [other for other in terms if (other.name, other.sign) == (term.name, "")] if is_choice else [term]
        if any(choice.value in VALUES[term.name](job) for choice in choices) == (term.sign == "-"):
            return False
    return True


@pytest.mark.parametrize("queries", [100, pytest.param(2000, marks=pytest.mark.soak)])
@pytest.mark.parametrize("max_searched", [12, 5000])
def test_pages_and_counts_equal_a_scan_of_all_jobs(
    live_queue: LiveQueue, jobs: list[Job], monkeypatch: pytest.MonkeyPatch, max_searched: int, queries: int
) -> None:
    monkeypatch.setattr(limits, "MAX_SEARCHED", max_searched)
    rng = random.Random(max_searched)
    for _ in range(queries):
        terms = random_terms(jobs, rng)
        query = parse_query(" ".join(map(str, terms)))
        if rng.random() < 0.3:
            added = rng.choice([*terms, *random_terms(jobs, rng)])
            query = parse_query(str(query.narrow(**{added.name: added.value})))
            terms.append(replace(added, sign="+"))
        expected = [job for job in jobs if matches(job, terms)]

        listed = list(pages(live_queue, query, rng.choice([1, 7, 100]) if len(expected) < 10 else 13))
        counted = live_queue.run(count_jobs(query))

        assert Counter(job for page in listed for job in page.items) == Counter(expected), str(query)
        assert {counted.total, *(page.total for page in listed)} <= {None, len(expected)}, str(query)
        assert counted.by_state in (None, Counter(job.state for job in expected)), str(query)
        assert counted.by_type in (None, Counter(job.type for job in expected)), str(query)
        assert counted.by_type is not None or counted.candidates > max_searched


@pytest.mark.parametrize("text", ["tag:vip", "creator:ci", "creator:ci tag:vip", "tag:vip -state:dead"])
def test_large_tags_are_counted_by_state_up_to_a_limit(
    live_queue: LiveQueue, jobs: list[Job], monkeypatch: pytest.MonkeyPatch, text: str
) -> None:
    query = parse_query(text)
    exact = live_queue.run(count_jobs(query))
    monkeypatch.setattr(limits, "MAX_SEARCHED", next(pages(live_queue, query)).candidates - 1)

    compared = live_queue.run(count_jobs(query))
    monkeypatch.setattr(counts, "MAX_COMPARED", 1)
    too_many = live_queue.run(count_jobs(query))

    assert (compared.total, compared.by_state, compared.by_type) == (exact.total, exact.by_state, None)
    assert (too_many.total, too_many.by_state) == (exact.total if text == "tag:vip" else None, None)


@pytest.mark.parametrize("text", ["order:3", "3", "creator:ci", "state:cancelled"])
def test_a_search_reads_only_the_jobs_of_its_smallest_set(live_queue: LiveQueue, jobs: list[Job], text: str) -> None:
    [term] = parse_query(text).terms

    [page] = pages(live_queue, parse_query(f"{text} -type:mail"))

    assert page.searched == sum(term.value in VALUES[term.name](job) for job in jobs)
