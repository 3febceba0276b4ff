"""The sentence that explains why the jobs of a queue wait."""

from dataclasses import replace
from typing import Any

import pytest

from leaseforge.core.queries.queues import Outbox, QueueLimits
from leaseforge_control.diagnosis import diagnose
from tests.console import sample


@pytest.mark.parametrize(
    ("fields", "busy", "text"),
    [
        ({"error": "wrong type"}, {}, "A Redis key of this queue is damaged"),
        ({"paused": True, "paused_by": "ben"}, None, "Paused by ben"),
        ({"oldest_ready_s": 1}, None, "No worker runs this queue"),
        ({"oldest_ready_s": 1}, {"mail": 4}, None),
        ({"oldest_ready_s": None, "held": 1200}, {}, "Limit per key holds back 1,200 jobs"),
        ({"limits": QueueLimits(max_running=2, rate=4)}, {"mail": 2}, "Limit of 2 at a time reached"),
        ({"limits": QueueLimits(max_running=2, rate=4)}, {"mail": 1}, "Rate limit of 4/s reached"),
        ({"limits": QueueLimits(rate=4)}, {"mail": 4}, "All 4 slots are busy"),
        ({"outbox": Outbox(9, "pdf", 59), "oldest_ready_s": 1}, {}, None),
        ({"outbox": Outbox(9, "pdf", 60)}, {}, "The outbox holds 9 jobs for other queues: pdf takes none"),
        ({}, {"exports": 4}, "All 4 slots are busy with exports"),
        ({}, {"exports": 3, "mail": 1}, "All 4 slots are busy, 3 with exports"),
        ({}, {}, "Jobs wait although workers report free slots"),
    ],
)
def test_diagnosis_names_the_first_cause(fields: dict[str, Any], busy: dict[str, int] | None, text: str | None) -> None:
    queue = replace(sample.queue("mail", ready=9, running=(busy or {}).get("mail", 0), oldest_s=60), **fields)
    workers = [] if busy is None else [sample.worker(slots=4, running_count=sum(busy.values()), running_by_queue=busy)]

    diagnosis = diagnose(queue, workers)

    assert (diagnosis.text if diagnosis else None) == text


EXPORTS = sample.queue("exports", ready=500, running=4)
STRICT = sample.worker("exports", "mail", slots=4, has_strict_order=True)


@pytest.mark.parametrize(
    ("exports", "workers", "running", "is_named"),
    [
        (EXPORTS, [STRICT], 0, True),
        (EXPORTS, [STRICT, sample.worker("mail", slots=1)], 1, True),
        (replace(EXPORTS, limits=QueueLimits(max_running=4)), [STRICT], 0, True),
        (EXPORTS, [sample.worker("exports", "mail", slots=4)], 0, False),
        (EXPORTS, [sample.worker("mail", "exports", slots=4, has_strict_order=True)], 0, False),
        (EXPORTS, [STRICT, sample.worker("mail", slots=4)], 0, False),
        (EXPORTS, [STRICT], 4, False),
        (sample.queue("exports", running=4), [STRICT], 0, False),
        (replace(EXPORTS, paused=True), [STRICT], 0, False),
        (replace(sample.queue("exports", ready=500, running=1), limits=QueueLimits(rate=1)), [STRICT], 0, False),
    ],
    ids=[
        "backlog",
        "small second worker",
        "limit above the slots",
        "weights or older worker",
        "later queue",
        "large second worker",
        "own jobs fill the slots",
        "no backlog",
        "paused",
        "rate",
    ],
)
def test_strict_order_is_named_only_with_evidence(exports, workers, running, is_named):
    mail = sample.queue("mail", ready=9, running=running, oldest_s=60)

    diagnosis = sample.snapshot(mail, exports, *workers).diagnose(mail)

    assert (diagnosis.text == "Workers take exports first (strict order), and it still has jobs") == is_named
