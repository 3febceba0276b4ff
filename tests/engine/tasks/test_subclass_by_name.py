"""A subclass in a job by name arrives as its class, or its job is dead."""

from dataclasses import dataclass
from uuid import UUID

import pytest
from pydantic import BaseModel, Field

from leaseforge import Client, Context, Continue, Worker, named_job, task
from tests.engine.values.test_values import DAY, ID, REFUSED, Box, Customer, Fraud, Review, Supplier, by_name


@dataclass(frozen=True)
class Tag:
    name: str


@dataclass(frozen=True)
class Label(Tag): ...


@pytest.mark.parametrize(
    ("value", "annotation", "expected"),
    [
        (Fraud(1), Fraud, Fraud(1)),
        (Fraud(1), dict, {"order": 1, "since": "2030-01-02"}),
        (Fraud(1), Review, REFUSED),
        (Box(Fraud(1)), Box[Review], REFUSED),
        ([None, *[Review(1)] * 500, Fraud(1)], list[Review | None], REFUSED),
        ({ID: Fraud(1)}, dict[UUID, Review], REFUSED),
        ({Label("a")}, set[Tag], REFUSED),
        (Supplier(name="Ada", since=DAY), Customer | Supplier, REFUSED),
    ],
    ids=lambda value: type(value).__name__,
)
def test_subclass_never_arrives_as_its_base(value, annotation, expected):
    assert by_name(value, annotation) == expected


class Folder(BaseModel):
    children: list[Folder] = []
    parent: Folder | None = Field(default=None, exclude=True)


def test_model_may_refer_to_its_parent():
    root = Folder(children=[Folder()])
    root.children[0].parent = root

    assert by_name(root, Folder) == Folder(children=[Folder()])


@task
def ship(review: Review) -> None: ...


@task(isolate=True)
def ship_isolated(ctx: Context, review: Review) -> None: ...


@task
def forward(ctx: Context, review: Fraud | None) -> None:
    ctx.enqueue("ship_isolated", {"order": 1, "since": DAY})  # the same bytes as the payload of this job
    ctx.enqueue("ship", {"review": review})


@task
def recheck(review: Fraud | None = None, again: bool = False) -> Continue | None:
    return None if again else Continue(payload={"review": None, "again": True})


@pytest.mark.slow
def test_worker_refuses_only_the_payload_that_was_sent(redis_url):
    worker = Worker([ship, ship_isolated, forward, recheck], redis_url=redis_url)
    jobs = [named_job(name, {"review": Fraud(1)}) for name in ("ship", "recheck")]
    jobs += [named_job(name, Fraud(1)) for name in ("ship_isolated", "forward")]
    with Client(redis_url) as client:
        refs = client.enqueue_many(jobs)
        worker.run_until_idle(timeout=60)
        dead = [client.job(job.id) for job in client.jobs("state:dead")]
        client.retry(refs[0], payload={"review": {"order": 1}})
        Worker([ship], redis_url=redis_url).run_until_idle()

        assert [client.job(ref).state for ref in refs] == ["completed", "completed", "dead", "completed"]
    assert sorted((job.type, job.reason) for job in dead) == [
        ("ship", "bad_payload"),
        ("ship", "bad_payload"),
        ("ship_isolated", "bad_payload"),
    ]
    assert all("would arrive as Review. Name its own class" in job.error.message for job in dead)
