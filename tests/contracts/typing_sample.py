"""A program that uses the public API. It is only type-checked: see test_typing.py. Each mistake is marked."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, Protocol, TypedDict, assert_type, override

import msgspec
from pydantic import BaseModel

from leaseforge import (
    App,
    Approval,
    AsyncClient,
    AsyncSteps,
    Client,
    Context,
    Continue,
    Job,
    JobHandle,
    JobRef,
    Retry,
    Schedule,
    StepFailed,
    Steps,
    Worker,
    current_context,
    task,
)
from leaseforge.model.job_request import JobOrId


@dataclass
class Order:
    number: int


class Mail(TypedDict):
    to: str


class Customer(BaseModel):
    name: str


class Image(msgspec.Struct):
    width: int


class Shop:
    owner = "ada@example.com"


@asynccontextmanager
async def open_shop() -> AsyncIterator[Shop]:
    yield Shop()


app = App(lifespan=open_shop)


@task
def send(ctx: Context, mail: Mail) -> int:
    raise Retry("rate limited", after=timedelta(minutes=1), counts=False)


@task(queue="payments", timeout=timedelta(minutes=1), retry_on=(ConnectionError, TimeoutError))
async def charge(ctx: Context[Shop], order: Order) -> str:
    assert_type(ctx.state, Shop)
    assert_type(ctx.enqueue(send, Mail(to=ctx.state.owner)), JobRef[int])
    return "receipt"


@task
async def welcome(ctx: Context, customer: Customer) -> None: ...


@task(isolate=True)
def resize(ctx: Context, image: Image) -> list[int]:
    return [image.width]


@task
async def nightly(ctx: Context) -> None: ...


@task
def clean_up(ctx: Context, days: int | None = None) -> None: ...


@task
def trim(ctx: Context, size: int = 500) -> int:
    return size


@task(queue="mail", key=lambda team: team)
def invite(address: str, team: int, note: str = "") -> str:
    current_context().progress(50)
    return address


@task
async def export(filters: dict[str, Any], *, limit: int = 10) -> list[int]:
    return [limit]


@task
def add(x, y):  # type: ignore[no-untyped-def]
    return x + y


async def correct_function_calls(client: Client, ctx: Context) -> None:
    assert_type(invite("ada", 7), str)
    assert_type(await export({}), list[int])
    assert_type(invite.enqueue("ada", team=7), JobHandle[str])
    assert_type(invite.using(delay=60).enqueue("ada", 7).result(timeout=10), str)
    assert_type(await (await export.aenqueue({}, limit=1)).aresult(), list[int])
    assert_type(client.enqueue_many(invite.job(address, 7) for address in "ab"), list[JobRef[str]])
    assert_type(ctx.enqueue(invite.using(priority=5).job("ada", 7)), JobRef[str])
    assert_type(charge.using(delay=5).enqueue(Order(1)).result(), str)
    assert_type(client.enqueue(trim), JobRef[int])
    await nightly.aenqueue()
    trim.enqueue()
    trim.enqueue(3)
    add.enqueue(1, 2)
    Worker([invite, export, charge])


async def mistakes_with_arguments() -> None:
    invite.enqueue("ada", "seven")  # mistake: wrong type
    invite.enqueue("ada")  # mistake: missing argument
    invite.enqueue("ada", 7, delay=60)  # mistake: an option belongs in using()
    invite.using(dely=60)  # mistake: misspelt option
    invite.using(delay=60).job(7, 7)  # mistake: wrong type
    invite("ada")  # mistake: missing argument
    await export.aenqueue({}, 5)  # mistake: keyword-only
    charge.enqueue(Image(1))  # mistake: wrong payload type
    charge.enqueue()  # mistake: no payload
    trim.enqueue("many")  # mistake: wrong payload type
    await trim.enqueue()  # mistake: it blocks
    task(max_atempts=3)  # mistake: misspelt option


def correct_calls(client: Client) -> None:
    ref = client.enqueue(charge, Order(1), delay=5)
    assert_type(ref, JobRef[str])
    assert_type(client.result(ref, timeout=10), str)
    assert_type(client.result(ref.id, charge), str)
    assert_type(client.result(client.enqueue(resize, Image(1))), list[int])
    assert_type(client.wait(ref), Job)
    assert_type(client.enqueue_many(charge.job(Order(number)) for number in range(9)), list[JobRef[str]])
    assert_type(client.batch([nightly.job(), resize.job(Image(1))], then=charge.job(Order(1))), JobRef[str])
    client.enqueue(send.job({"to": "ada"}, delay=timedelta(hours=1)))
    client.enqueue(nightly)
    client.enqueue(nightly.job())
    client.enqueue(welcome, Customer(name="Ada"))
    client.schedule("rent", charge.job(Order(1)), Schedule(every=timedelta(days=7)))
    client.enqueue(clean_up, 3)
    client.enqueue("charge", {"number": 1}, queue="payments")


async def correct_async_calls(client: AsyncClient) -> None:
    ref = await client.enqueue(charge, Order(1))
    assert_type(await client.result(ref), str)
    async for job in client.watch(ref):
        assert_type(job, Job)
    await Worker([charge, send, nightly], app=app).run()


async def mistakes(client: Client, async_client: AsyncClient, ctx: Context[Shop]) -> None:
    client.enqueue(charge, {"number": 1})  # mistake: wrong payload type
    Schedule("0 3 * * *", overlap="wait")  # mistake: unknown policy
    client.enqueue(charge)  # mistake: no payload
    client.enqueue(send.job({"too": "ada"}))  # mistake: misspelt field
    client.enqueue(charge, Order(1), dely=5)  # mistake: misspelt option
    client.enqueue(nightly, Order(1))  # mistake: the task takes no payload
    async_client.enqueue(charge, Order(1))  # mistake: no await
    ctx.enqueue(charge, Image(1))  # mistake: wrong payload type
    ctx.add_to_batch(charge, Image(1))  # mistake: wrong payload type
    client.batch([], then=nightly)  # mistake: a task instead of a job
    print(ctx.state.onwer)  # mistake: misspelt attribute


class Deleter(Protocol):
    def delete(self, job: str, /) -> bool: ...


class ErasingClient(Client):
    @override
    def delete(self, job: JobOrId, /, *, erase: bool = True) -> bool:
        return super().delete(job, erase=erase)


class AsyncErasingClient(AsyncClient):
    @override
    async def delete(self, job: JobOrId, /, *, erase: bool = True) -> bool:
        return await super().delete(job, erase=erase)


async def shared_methods(client: Client, async_client: AsyncClient) -> Deleter:
    assert_type(client.cancel("id", interrupt=False), bool)
    assert_type(await async_client.cancel("id", interrupt=False), bool)
    assert_type(await async_client.enqueue_many([charge.job(Order(1))]), list[JobRef[str]])
    assert_type(await async_client.batch([], then=charge.job(Order(1))), JobRef[str])
    assert_type(Client.job(client, "id"), Job)
    assert_type(await AsyncClient.job(async_client, "id"), Job)
    client.set_limits("mail", rate=5)
    client.set_limits("mail", rat=5)  # mistake: misspelt limit
    client.cancel(7)  # mistake: wrong type
    await client.cancel("id")  # mistake: it blocks
    await async_client.cancel("id", interupt=False)  # mistake: misspelt option
    async_client.cancel("id")  # mistake: no await
    return client


@task
def count_rows(page: int = 1) -> int | Continue:
    return Continue(payload={"page": page + 1}) if page < 3 else page


@task
async def copy_rows(ctx: Context, page: int) -> Continue | None:
    if page < 0:
        raise Continue(payload=0)  # mistake: it must be returned
    return Continue(payload=page + 1) if page < 3 else None


@task
def scan(ctx: Context, filters: dict[str, Any]) -> list[int] | Continue:
    return Continue() if filters else []


@task
async def poll(filters: dict[str, Any]) -> str | Continue:
    return Continue(after=5) if filters else ""


def results_of_paging_tasks() -> None:
    assert_type(scan.enqueue({}).result(), list[int])
    assert_type(poll.enqueue({}).result(), str)
    assert_type(count_rows.enqueue().result(), int)
    assert_type(copy_rows.enqueue(1).result(), None)


def find_order(number: int) -> Order:
    return Order(number)


async def fetch_order(number: int) -> Order:
    return Order(number)


async def steps_and_their_mistakes(steps: Steps, async_steps: AsyncSteps) -> None:
    jobs = [invite.job("ada", 7)]
    assert_type(steps.run("find", find_order, number=1), Order)
    assert_type(steps.wait_for("paid", Order), Order)
    assert_type(steps.wait_for("many", list[int], timeout=60), list[int])
    assert_type(steps.wait_for("any"), Any)
    assert_type(steps.approval("check", "Ship?"), Approval)
    assert_type(steps.call("one", jobs[0]), str)
    assert_type(steps.map("all", jobs), list[str])
    assert_type(steps.map("all", jobs, return_exceptions=True), list[str | StepFailed])
    assert_type(await async_steps.run("fetch", fetch_order, 1), Order)
    assert_type(await async_steps.run("find", find_order, 1), Order)
    assert_type(await async_steps.map("all", jobs), list[str])
    steps.wait_for("maybe", Order | None)
    steps.run("find", find_order, "one")  # mistake: wrong argument type
    steps.call("one", invite)  # mistake: a task instead of a job
    await async_steps.run("fetch", fetch_order)  # mistake: missing argument
    async_steps.sleep("nap", 1)  # mistake: no await
