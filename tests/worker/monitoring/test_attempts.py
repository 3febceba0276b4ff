"""The counts of attempts that a worker reports and exposes."""

from leaseforge.features.workers.model import RecentAttempts, TypeAttempts
from leaseforge_worker.monitoring.attempts import AttemptCounter


def test_a_report_has_the_attempts_of_the_last_five_minutes():
    counter = AttemptCounter({"charge"})
    counts = counter.of("pay", "charge")
    counts.add_error()
    seen = {}

    for now in range(0, 700, 5):
        counts.completed += 3 if now == 200 else 0
        seen[now] = counter.recent(now)

    assert seen[0] == RecentAttempts(0, 1, (TypeAttempts("pay", "charge", 0, 1, 0),))
    assert seen[295] == RecentAttempts(3, 1, (TypeAttempts("pay", "charge", 3, 1, 3),))
    assert seen[315] == seen[485] == RecentAttempts(3, 0, (TypeAttempts("pay", "charge", 3, 0, 3),))
    assert seen[515] == RecentAttempts()


def test_a_report_names_fifty_types_and_those_that_fail_first():
    names = [f"type-{number}" for number in range(80)]
    counter = AttemptCounter(names)
    for name in names:
        counter.of("pay", name).completed += 10
    counter.of("pay", "type-79").add_error()

    recent = counter.recent(0)

    assert (recent.completed, recent.failed, len(recent.types), recent.types[0].type) == (800, 1, 50, "type-79")


def test_prometheus_gets_zeros_before_the_first_attempt_and_no_unknown_types():
    counter = AttemptCounter({"charge"})
    before = counter.by_outcome()

    for queue, job_type in (("pay", "charge"), ("mail", "charge"), ("pay", "made up")):
        counter.of(queue, job_type).add_error()

    assert set(before.values()) == {0}
    assert counter.by_outcome() == before | {("charge", "error"): 2, ("other", "error"): 1}
