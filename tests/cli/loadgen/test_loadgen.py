import random
from collections import Counter
from collections.abc import Callable
from functools import partial

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.model.states import JobState
from leaseforge.store.sync_store import SyncStore
from leaseforge_cli.api_client.saved_login import ApiCredentials
from leaseforge_cli.exit_codes import ExitCode
from leaseforge_cli.loadgen.command import is_rate_reached
from leaseforge_cli.loadgen.generator import KINDS, JobMix, Load, LoadGenerator
from leaseforge_cli.loadgen.result import LoadResult
from leaseforge_cli.loadgen.senders import HttpSender
from tests.cli.conftest import Api, Run
from tests.support import Process, eventually_sync, free_port
from tests.support.leaseforge_processes import LEASEFORGE

UNDERWAY = (JobState.READY, JobState.RUNNING, JobState.SCHEDULED, JobState.RETRYING)


@pytest.mark.slow
def test_the_servers_counts_agree_with_the_generators_to_the_job(
    run: Run, api: Api, api_store: SyncStore, processes: Callable[..., Process]
) -> None:
    environment = {"LEASEFORGE_REDIS_URL": api.redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
    worker = [*LEASEFORGE, "worker", "--demo", "--queues", "cli.load"]
    processes(worker, env=environment | {"LEASEFORGE_TOKEN": None, "LEASEFORGE_API_URL": None})
    flags = "-rate 60 -concurrency 4 -duration 2s -echo 60 -sleep 20 -fail 12 -delay 8 -sleep-max-ms 50"

    ended = run("loadgen", *flags.split(), "-queue", "cli.load", "--json")

    # Whether the rate is reached depends on the machine.
    assert ended.code in (ExitCode.OK, ExitCode.RATE_NOT_REACHED)
    summary = ended.json()
    assert summary["requests"] == summary["enqueued"] == sum(summary["enqueued_by_kind"].values()) == 120
    assert summary["errors"] == {}
    assert len(summary["ids"]) == 5
    queue = api_store.run(get_queue("cli.load"))
    assert queue.totals["enqueued"] == 120
    assert sum(queue.counts.values()) == 120

    by_kind = Counter(summary["enqueued_by_kind"])

    def has_come_to_rest() -> bool:
        counts = api_store.run(get_queue("cli.load")).counts
        return counts[JobState.COMPLETED] >= by_kind["echo"] + by_kind["sleep"]

    eventually_sync(has_come_to_rest, within_s=60)
    counts = api_store.run(get_queue("cli.load")).counts
    assert counts[JobState.COMPLETED] <= by_kind["echo"] + by_kind["sleep"] + by_kind["delay"]
    assert counts[JobState.COMPLETED] + counts[JobState.DEAD] + sum(counts[state] for state in UNDERWAY) == 120
    job = run("jobs", "show", summary["ids"][0], "--json").json()
    assert (job["queue"], job["tags"]) == ("cli.load", ["loadgen"])


def test_both_spellings_of_flags_are_understood(run: Run, api: Api) -> None:
    flags = "--rate 50 --concurrency=2 --duration 0.2 -echo=1 --sleep 0 -fail 0 -delay 0 --queue cli.flags"

    summary = run("loadgen", *flags.split(), "--json").json()

    assert summary["enqueued_by_kind"] == {"echo": 10}


def test_the_summary_is_for_people_unless_json_is_asked_for(run: Run, api: Api) -> None:
    ended = run("loadgen", "-rate", "20", "-duration", "0.2", "-queue", "cli.summary")

    assert [line.split()[0] for line in ended.out.splitlines()] == [
        "rate",
        "requests",
        "enqueued",
        "retries",
        "latency",
        "errors",
        "ids",
    ]


def test_refused_requests_are_counted_by_kind_and_end_it_badly(run: Run, api: Api) -> None:
    ended = run("loadgen", "-rate", "100", "-duration", "0.1", "-queue", "not a queue", "--json")

    assert ended.code == ExitCode.FAILED
    assert ended.json()["errors"] == {"400 invalid-request": 10}
    assert "10 of 10 requests failed, the first with: queue: must be 1 to 64" in ended.err


@pytest.mark.parametrize("weights", ["-echo 0 -sleep 0 -fail 0 -delay 0", "-echo -1", "-rate 0", "-duration 0"])
def test_a_load_that_makes_no_sense_is_a_wrong_command_line(run: Run, api: Api, weights: str) -> None:
    assert run("loadgen", *weights.split()).code == ExitCode.USAGE


def test_an_invalid_token_is_reported_before_anything_is_sent(
    run: Run, api: Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LEASEFORGE_TOKEN", "lf_wrong")

    assert run("loadgen", "-duration", "0.1").code == ExitCode.NOT_LOGGED_IN


def test_an_unavailable_server_is_reported(run: Run, api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LEASEFORGE_API_URL", f"http://127.0.0.1:{free_port()}")

    assert run("loadgen", "-duration", "0.1").code == ExitCode.API_UNAVAILABLE


def test_leaving_early_stops_the_senders(api: Api, api_store: SyncStore) -> None:
    mix = JobMix({"echo": 1, "sleep": 0, "fail": 0, "delay": 0}, "cli.early", 0)
    generator = LoadGenerator(Load(50, 60, 2), mix, partial(HttpSender, ApiCredentials(api.url, api.token), 1))

    steps = generator.run()
    eventually_sync(lambda: next(steps).sent > 0)
    steps.close()  # type: ignore[attr-defined]  # a generator

    eventually_sync(lambda: sum(generator.result.accepted.values()) == generator.result.sent)
    assert generator.result.sent < 3000


def result_of(rate: float, sent_at: list[float]) -> LoadResult:
    result = LoadResult(0.0, rate)
    for moment in sent_at:
        result.count_sent(moment)
    return result


def test_the_rate_is_reached_if_all_jobs_were_sent_in_time() -> None:
    load = Load(rate=100, duration_s=1, concurrency=1)
    on_time = [number / 100 for number in range(100)]

    assert result_of(100, on_time).achieved_rate() == pytest.approx(100)
    assert is_rate_reached(load, result_of(100, on_time))
    assert is_rate_reached(load, result_of(100, [*on_time[:-1], 1.005]))
    assert not is_rate_reached(load, result_of(100, [*on_time[:-1], 1.05]))
    assert not is_rate_reached(load, result_of(100, on_time[:-1]))


def test_percentiles_are_exact_to_two_percent_and_never_beyond_the_longest() -> None:
    result = LoadResult(0.0, 1.0)
    for number in range(1, 1001):
        result.count_accepted("echo", str(number), number / 1000)

    for share in (0.5, 0.95, 0.99):
        assert share <= result.percentile(share) <= share * 1.02
    assert result.percentile(1.0) == result.max_latency_s == 1.0
    assert len(result.sample) == 5
    assert LoadResult(0.0, 1.0).percentile(0.5) == 0.0


def test_kinds_are_as_frequent_as_their_weights() -> None:
    mix = JobMix({"echo": 60, "sleep": 20, "fail": 12, "delay": 8}, "q", 4000)
    source = random.Random(7)

    picked = [mix.next_job(number, source) for number in range(10_000)]

    counts = Counter(kind for kind, _ in picked)
    assert {kind: round(counts[kind] / 100) for kind in KINDS} == {"echo": 60, "sleep": 20, "fail": 12, "delay": 8}
    for kind, job in picked:
        assert job["type"] == ("echo" if kind == "delay" else kind)
        assert ("delay_seconds" in job) == (kind == "delay")
        assert kind != "sleep" or 0 <= job["payload"]["duration_ms"] <= 4000
