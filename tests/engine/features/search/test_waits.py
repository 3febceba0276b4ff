"""Finding jobs by the kind and the step of their wait."""

import pytest

from leaseforge.core.transitions.actions.jobs import cancel_job
from leaseforge.features.search.counts import count_jobs
from leaseforge.features.search.find import find_jobs
from leaseforge.model.errors import BadInput
from leaseforge.model.query import parse_query
from leaseforge.model.steps import StepKind
from tests.support.steps import start, suspend

WAITS = {
    "nap": (StepKind.SLEEP, "nap"),
    "courier": (StepKind.SIGNAL, "Courier: DHL"),
    "paid": (StepKind.SIGNAL, "paid"),
    "manager": (StepKind.APPROVAL, "manager"),
    "cancelled": (StepKind.SIGNAL, "paid"),
}


@pytest.fixture
def queue(live_queue):
    for job_type, (kind, step) in WAITS.items():
        job = start(live_queue, type=job_type)
        suspend(live_queue, job, kind, step)
    live_queue.run(cancel_job(job.id, action_id="one"))
    live_queue.add(type="later", delay_ms=60_000)
    return live_queue


@pytest.mark.parametrize(
    ("text", "types"),
    [
        ("state:signal", "courier paid"),
        ("state:SIGNAL type:paid type:nap", "paid"),
        ('state:"Signal:Courier: DHL"', "courier"),
        ("state:sleep state:approval state:cancelled", "cancelled manager nap"),
        ("state:scheduled -state:signal", "later manager nap"),
        ("-state:signal:paid -state:sleep", "cancelled courier later manager"),
        ("state:children", ""),
    ],
)
def test_jobs_are_found_and_counted_by_their_wait(queue, text, types):
    page = queue.run(find_jobs(parse_query(text)))

    assert sorted(job.type for job in page.items) == types.split()
    assert queue.run(count_jobs(parse_query(text))).total == len(page.items)
    assert queue.run(find_jobs(parse_query(text), limit=1)).total in (None, len(page.items))


def test_narrowing_to_states_keeps_the_waits_of_those_states():
    query = parse_query("state:signal state:retrying state:dead").narrow(state=("scheduled", "retrying"))

    assert str(query) == "state:signal state:retrying"


@pytest.mark.parametrize("text", ["state:signal:", "state:dead:paid", "was:signal"])
def test_other_spellings_are_refused(text):
    with pytest.raises(BadInput, match="must be one of"):
        parse_query(text)
