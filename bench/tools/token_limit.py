"""Calls a mock API with a limit of tokens: with a rate in jobs, and with costs. `python -m bench.tools.token_limit`."""

import random
import threading
import time
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from statistics import mean

import click

from bench.harness.processes import workers
from bench.harness.server import QUEUE, bench_server
from leaseforge import Client, named_job

TOKENS_PER_S = 10_000
"""The limit of the API. It saves up the tokens of one second."""


class MockApi(HTTPServer):
    """Answers `GET /<tokens>` with 200, or with 429 above its limit."""

    request_queue_size = 128

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.refusals = 0
        self.call_times: list[float] = []
        self._tokens = float(TOKENS_PER_S)

    def spend(self, tokens: int) -> HTTPStatus:
        """Takes the tokens of one call from the bucket, if it has enough."""
        now = time.monotonic()
        if self.call_times:
            self._tokens = min(TOKENS_PER_S, self._tokens + (now - self.call_times[-1]) * TOKENS_PER_S)
        self.call_times.append(now)
        if tokens > self._tokens:
            self.refusals += 1
            return HTTPStatus.TOO_MANY_REQUESTS
        self._tokens -= tokens
        return HTTPStatus.OK


class _Handler(BaseHTTPRequestHandler):
    server: MockApi

    def do_GET(self) -> None:
        self.send_response_only(self.server.spend(int(self.path[1:])))
        self.end_headers()


def measure(calls: list[int], *, has_costs: bool, rate: float | None = None, key_rate: float | None = None) -> str:
    """Runs a job for each number of tokens. Describes the refusals, and the used share of the limit."""
    with bench_server() as bench, Client(bench.url) as client, MockApi() as api, workers(bench, processes=2) as crew:
        threading.Thread(target=api.serve_forever, daemon=True).start()
        client.set_limits(QUEUE, rate=rate, key_rate=key_rate)
        client.enqueue_many(
            named_job(
                "call_api",
                {"port": api.server_port, "tokens": tokens},
                queue=QUEUE,
                key="acme",
                cost=tokens if has_costs else None,
            )
            for tokens in calls
        )
        crew.wait_for(len(calls))
        api.shutdown()
    allowed = TOKENS_PER_S * (1 + api.call_times[-1] - api.call_times[0])
    return f"{api.refusals} refusals, {sum(calls) / allowed:.0%} of the limit used"


@click.command()
@click.option("--jobs", default=160, show_default=True, help="They come in tens, of 200 or 3,000 tokens each.")
def main(jobs: int) -> None:
    """Compare a rate in jobs with rates in tokens."""
    sizes = random.Random(1).choices([200, 3000], k=jobs)
    calls = [sizes[number // 10] for number in range(jobs)]
    print("rate in jobs, from the mean cost:", measure(calls, has_costs=False, rate=TOKENS_PER_S / mean(calls)))
    print("cost with rate:", measure(calls, has_costs=True, rate=TOKENS_PER_S))
    print("cost with key_rate:", measure(calls, has_costs=True, key_rate=TOKENS_PER_S))


if __name__ == "__main__":
    main()
