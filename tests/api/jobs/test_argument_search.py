"""Searching the arguments of jobs over HTTP."""

import threading

import pytest

from leaseforge.core.transitions.enqueue.calls import enqueue_jobs
from leaseforge.features.search import payloads
from leaseforge.model import limits
from leaseforge.model.validation import new_job
from leaseforge_auth.access.permissions import Role
from leaseforge_control.reads import argument_search
from tests.api.support import kill_job
from tests.control.actions.limited import create_token

CALL = {
    "customer": 7003,
    "name": "Zoe\u0308 Lovelace",
    "path": "C:\\in\\a.txt",
    "note": 'say "hi"',
    "amount": 49.9,
    "city": "\u0130zmir",
    "items": [{"sku": "A-17", "api_key": "sk-inner"}],
    "password": "hunter2",
    "credentials": {"user": "ada-login"},
    "$leaseforge": {"types": [["decimal", "amount"]]},
}


async def add(store, *contents, **options):
    jobs = await store.run(enqueue_jobs([new_job("notify", content, **options) for content in contents]))
    return [job.id for job in jobs]


async def search(client, headers, text, **filters):
    """Returns all pages."""
    pages, cursor = [], {}
    while not pages or pages[-1]["next"]:
        answer = await client.get("/api/jobs", params={"arguments": text, **filters, **cursor}, headers=headers)
        assert answer.status_code == 200, answer.text
        pages.append(answer.json())
        cursor = {"cursor": pages[-1]["next"]}
    return pages


def ids_of(pages):
    return [job["id"] for page in pages for job in page["items"]]


@pytest.mark.parametrize(
    "text",
    [
        "7003",
        " 7003\r\n",
        "customer:7003",
        '{"customer": 7003}',
        "'A-17'",
        "lovelace 7003",
        '"ZOË LOVELACE"',
        "\u201cZoë Lovelace\u201d",
        "C:\\in\\a.txt",
        '"say hi"',
        "49.9",
        "izmir",
    ],
)
async def test_a_job_is_found_by_any_of_its_arguments(client, admin, store, text):
    wanted, _ = await add(store, CALL, {"customer": 7004})

    [page] = await search(client, admin, text)

    assert (ids_of([page]), page["total"], page["searched"], page["of"], page["skipped"]) == ([wanted], 1, 2, 2, 0)
    assert "payload" not in page["items"][0]


@pytest.mark.parametrize("text", ["hunter2", "password:h", "sk-inner", "ada-login", "decimal", "7003 absent", ".*"])
async def test_masked_values_and_the_librarys_own_field_are_not_found(client, admin, store, text):
    await add(store, CALL)

    assert ids_of(await search(client, admin, text)) == []


@pytest.mark.parametrize(
    ("content", "content_type", "is_searched"),
    [
        (b"to=7003 password=hunter2", "text/plain", True),
        (b'{"to": 7003, "password": "hunter2"', "application/json", True),
        (b'{"to": 7003, "password": "hunter2", "password": ""}', "application/json", True),
        (b'{"to": 7003, "pass\\u0077ord": "hunter2"}', "application/json", True),
        (b'{"to": 7003, "n": NaN, "password": ["hunter2"]}', "application/json", False),
        (b"[" * 5000 + b'7003, {"password": "hunter2"}' + b"]" * 5000, "application/json", False),
        (b"\xff7003 password=hunter2", "application/octet-stream", False),
    ],
    ids=["text", "cut", "repeated", "escaped", "lenient", "deep", "binary"],
)
async def test_odd_payloads_give_no_secret_away(
    client, admin, store, redis_client, *, content, content_type, is_searched
):
    [job_id] = await add(store, None)
    [record] = redis_client.keys(f"*job:{job_id}")
    redis_client.hset(record, mapping={"payload": content, "content_type": content_type})

    assert ids_of(await search(client, admin, "7003")) == [job_id] * is_searched
    assert ids_of(await search(client, admin, "hunter2")) == []


async def test_payloads_over_64_kib_are_skipped_and_counted(client, admin, store):
    fits, _ = await add(store, "7003".rjust(65_536 - 2), "7003".rjust(65_536 - 1))

    [page] = await search(client, admin, "7003")

    assert (ids_of([page]), page["searched"], page["skipped"]) == ([fits], 2, 1)


@pytest.mark.parametrize(("name", "value", "limit"), [("MAX_JOBS", 9, 50), ("MAX_BYTES", 150, 50), ("_BATCH", 4, 3)])
async def test_a_request_stops_at_its_limits_and_the_pages_have_each_match_once(
    client, admin, store, monkeypatch, *, name, value, limit
):
    monkeypatch.setattr(argument_search, name, value)
    monkeypatch.setattr(limits, "MAX_SEARCHED", 7)
    monkeypatch.setattr(payloads, "CALL_BYTES", 40)
    wanted = []
    for options in ({"queue": "a"}, {"queue": "b"}, {"queue": "a", "delay_ms": 600_000}):
        wanted += (await add(store, *({"kind": ("hit", "miss", "miss")[n % 3]} for n in range(15)), **options))[::3]
    await kill_job(store, "c")

    pages = await search(client, admin, "hit", limit=limit)

    assert sorted(ids_of(pages)) == sorted(wanted)
    assert sum(page["searched"] for page in pages) == 46
    assert max(page["searched"] for page in pages) < 20
    assert {(page["of"], page["total"]) for page in pages} == {(46, None)}


async def test_only_the_jobs_of_the_query_are_read(client, admin, store):
    [wanted] = await add(store, CALL, queue="a", tags=["vip"])
    await add(store, CALL, queue="a")
    await add(store, CALL, queue="b", tags=["vip"])

    [page] = await search(client, admin, "7003", q="tag:vip", queue="a")

    assert (ids_of([page]), page["searched"]) == ([wanted], 1)


async def test_jobs_whose_payload_the_caller_may_not_read_are_neither_found_nor_counted(client, bearer, store):
    [in_queue] = await add(store, CALL, queue="mine")
    [own] = await add(store, CALL, queue="other", created_by="producer")
    await add(store, CALL, "x" * 70_000, queue="other")
    limited = await create_token(store, ["mine"])

    for headers, job_id in ((limited, in_queue), (bearer(Role.PRODUCER), own)):
        [page] = await search(client, headers, "7003")
        assert (ids_of([page]), page["searched"], page["of"], page["skipped"]) == ([job_id], 1, 1, 0)
    assert ids_of(await search(client, bearer(Role.PRODUCER), "7003", q="creator:someone")) == []
    assert (await client.get("/api/jobs?arguments=7003&queue=other", headers=limited)).status_code == 403
    assert (await client.get("/api/jobs?arguments=7003", headers=bearer(Role.VIEWER))).status_code == 403


async def test_payloads_are_masked_outside_the_event_loop(client, admin, store, monkeypatch):
    await add(store, CALL)
    threads = []
    monkeypatch.setattr(argument_search, "find_words", lambda *_: threads.append(threading.current_thread()))

    await search(client, admin, "7003")

    assert threads
    assert threading.current_thread() not in threads


@pytest.mark.parametrize("text", ["", " ", '""', "x" * 257])
async def test_an_empty_or_long_search_is_refused(client, admin, text):
    answer = await client.get("/api/jobs", params={"arguments": text}, headers=admin)

    assert answer.status_code in (400, 422)
    assert "arguments" in answer.text


async def test_a_bulk_operation_takes_no_search_in_arguments(client, admin, store):
    await add(store, CALL, queue="a")

    answer = await client.post(
        "/api/bulk", json={"action": "cancel", "q": "queue:a", "arguments": "7003"}, headers=admin
    )

    assert answer.status_code in (400, 422)
    assert "arguments" in answer.text
