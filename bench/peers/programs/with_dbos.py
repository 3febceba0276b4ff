"""DBOS on Postgres. It polls its queue every 10 ms, because the default of 1 s would leave its slots empty."""

# mypy: disable-error-code="untyped-decorator"

import os

import psycopg
from dbos import DBOS, DBOSClient

from bench.peers.programs import protocol
from bench.peers.programs.protocol import STEPS, Command, Payload

URL = os.environ["POSTGRES_URL"]


@DBOS.step()
def _step(number: int) -> int:
    return number


@DBOS.step()
async def _async_step(number: int) -> int:
    return number


@DBOS.workflow(name="steps")
def _steps(payload: Payload) -> None:
    for number in range(STEPS):
        _step(number)
    protocol.succeed(payload)


@DBOS.workflow(name="async_steps")
async def _async_steps(payload: Payload) -> None:
    for number in range(STEPS):
        await _async_step(number)
    protocol.succeed(payload)


def _launch() -> None:
    DBOS(config={"name": "bench", "system_database_url": URL, "log_level": "ERROR"})
    DBOS.launch()


def _enqueue(command: Command) -> None:
    with psycopg.connect(URL) as connection:
        connection.execute("DROP SCHEMA IF EXISTS dbos CASCADE")
    _launch()  # creates the tables
    DBOS.destroy()
    client = DBOSClient(system_database_url=URL)
    for payload in command.payloads():
        client.enqueue({"queue_name": "bench", "workflow_name": command.task}, payload)
    client.destroy()


def _work(command: Command) -> None:
    _launch()
    DBOS.register_queue("bench", worker_concurrency=command.concurrency, polling_interval_sec=0.01)


protocol.serve(_enqueue, _work)
