"""`leaseforge loadgen`: enqueues demo jobs at a constant rate and measures latency."""

import sys
from functools import partial
from typing import Any

import click

from leaseforge.common.config import seconds
from leaseforge_cli.api_client.client import api_credentials
from leaseforge_cli.api_client.output import SettingType, json_option, print_fields, print_json
from leaseforge_cli.api_client.settings import api_url
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_cli.loadgen.generator import KINDS, JobMix, Load, LoadGenerator
from leaseforge_cli.loadgen.result import RATE_TOLERANCE, LoadResult
from leaseforge_cli.loadgen.senders import HttpSender, OpenSender
lazy from leaseforge_cli.loadgen.grpc_sender import GrpcSender, gateway_token  # needs the extra `grpc`

WEIGHT = click.IntRange(0, 1_000_000)
LOCAL_GATEWAY = "http://127.0.0.1:50051"
DURATION = SettingType(seconds(0.1, 86_400))


@click.command()
@click.option(
    "-rate", "--rate", type=click.FloatRange(0.1, 10_000), default=50.0, show_default=True, help="jobs per second"
)
@click.option(
    "-concurrency",
    "--concurrency",
    type=click.IntRange(1, 256),
    default=8,
    show_default=True,
    help="number of parallel requests",
)
@click.option("-duration", "--duration", type=DURATION, default="30s", show_default=True, help="30s, 5m, 1h")
@click.option("-echo", "--echo", type=WEIGHT, default=60, show_default=True, help="weight of jobs that return at once")
@click.option("-sleep", "--sleep", type=WEIGHT, default=20, show_default=True, help="weight of jobs that take time")
@click.option("-fail", "--fail", type=WEIGHT, default=12, show_default=True, help="weight of jobs that fail")
@click.option("-delay", "--delay", type=WEIGHT, default=8, show_default=True, help="weight of jobs due in 1 to 30 s")
@click.option(
    "-sleep-max-ms",
    "--sleep-max-ms",
    type=click.IntRange(0, 3_600_000),
    default=4000,
    show_default=True,
    help="longest duration of a sleep job",
)
@click.option(
    "-tries",
    "--tries",
    type=click.IntRange(1, 20),
    default=8,
    show_default=True,
    help="attempts per request while the server does not respond",
)
@click.option(
    "--grpc",
    "gateway_url",
    is_flag=False,
    flag_value=LOCAL_GATEWAY,
    type=SettingType(api_url),
    metavar="[URL]",
    help=f"send through the gRPC gateway, by default {LOCAL_GATEWAY}",
)
@click.option("-queue", "--queue", default="default", show_default=True, help="queue")
@click.option("-seed", "--seed", type=int, help="random seed, for the same jobs in each run (with -concurrency 1)")
@json_option
def loadgen(
    rate: float,
    concurrency: int,
    duration: float,
    sleep_max_ms: int,
    tries: int,
    gateway_url: str | None,
    queue: str,
    seed: int | None,
    as_json: bool,
    **weights: int,
) -> int:
    """Enqueue demo jobs at a constant rate and print rate, latency and errors.

    Start a worker with the demo tasks to run them: leaseforge worker --demo. Latency is measured from the planned start
    of a request to its response. Retries never enqueue a job twice. Exits with 0 if the rate was reached within 2 %,
    with 15 if not, and with 1 if requests failed. After Ctrl-C, waits for pending responses and prints the results.
    """
    if not any(weights.values()):
        raise click.UsageError(f"at least one weight must be above 0: {', '.join(KINDS)}")
    load = Load(rate, duration, concurrency)
    mix = JobMix(weights, queue, sleep_max_ms)
    generator = LoadGenerator(load, mix, _sender(gateway_url, tries), seed=seed)
    try:
        for result in generator.run():
            _show_progress(load, result)
        _end_progress()
    except KeyboardInterrupt:
        generator.stop()
        _end_progress()
        _show(load, generator.result, as_json=as_json)
        raise
    _show(load, generator.result, as_json=as_json)
    return _exit_code(load, generator.result)


def _sender(gateway_url: str | None, max_attempts: int) -> OpenSender:
    if gateway_url is None:
        return partial(HttpSender, api_credentials(), max_attempts)
    return partial(GrpcSender, gateway_url, gateway_token(gateway_url), max_attempts)


def is_rate_reached(load: Load, result: LoadResult) -> bool:
    """Returns whether all jobs were sent at the requested rate, within 2 %."""
    return result.sent == load.jobs and result.achieved_rate() >= load.rate * (1 - RATE_TOLERANCE)


def _exit_code(load: Load, result: LoadResult) -> int:
    failed = sum(result.errors.values())
    if failed:
        raise CommandFailed(f"{failed:,} of {result.sent:,} requests failed, the first with: {result.first_error}")
    if not is_rate_reached(load, result):
        raise CommandFailed(f"the rate of {load.rate:g} jobs/s was not reached", ExitCode.RATE_NOT_REACHED)
    return ExitCode.OK


def _show_progress(load: Load, result: LoadResult) -> None:
    if sys.stderr.isatty():
        enqueued, failed = sum(result.accepted.values()), sum(result.errors.values())
        line = (
            f"{enqueued:,} of {load.jobs:,} enqueued, {failed:,} failed, {result.achieved_rate():.1f}/s, "
            f"p99 {result.percentile(0.99) * 1000:.0f} ms"
        )
        click.echo(f"\r{line:<78}", nl=False, err=True)


def _end_progress() -> None:
    if sys.stderr.isatty():
        click.echo("", err=True)


def _show(load: Load, result: LoadResult, *, as_json: bool) -> None:
    summary = _summary(load, result)
    if as_json:
        print_json(summary)
        return
    latency = summary["latency_ms"]
    kinds = ", ".join(f"{kind} {count:,}" for kind, count in sorted(result.accepted.items()))
    reached = "reached" if summary["rate_reached"] else "not reached"
    print_fields(
        {
            "rate": f"{summary['achieved_rate']:.2f}/s, target {load.rate:g}/s {reached}",
            "requests": f"{result.sent:,} of {load.jobs:,}",
            "enqueued": f"{summary['enqueued']:,} ({kinds})" if result.accepted else "0",
            "retries": f"{result.retries:,}",
            "latency": ", ".join(f"{name} {value:.1f} ms" for name, value in latency.items()),
            "errors": ", ".join(f"{kind}: {count:,}" for kind, count in result.errors.most_common()) or "none",
            "ids": ", ".join(result.sample),
        }
    )


def _summary(load: Load, result: LoadResult) -> dict[str, Any]:
    fractions = {"p50": 0.5, "p95": 0.95, "p99": 0.99}
    latency = {name: round(result.percentile(fraction) * 1000, 2) for name, fraction in fractions.items()}
    return {
        "target_rate": load.rate,
        "achieved_rate": round(result.achieved_rate(), 3),
        "rate_reached": is_rate_reached(load, result),
        "requests": result.sent,
        "enqueued": sum(result.accepted.values()),
        "enqueued_by_kind": dict(result.accepted),
        "retries": result.retries,
        "latency_ms": latency | {"max": round(result.max_latency_s * 1000, 2)},
        "errors": dict(result.errors),
        "ids": result.sample,
    }
