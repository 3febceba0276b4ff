"""A request past a limit is refused before its objects are built, and the answer names the limit."""

import tracemalloc
import uuid

import pytest

from tests.api.conftest import PASSWORD

SIZE = 3 * 1024 * 1024


def repeated(item, size=SIZE):
    return ",".join([item] * (size // (len(item.encode()) + 1)))


async def send_traced(client, path, body, headers):
    """Returns the answer, and the peak of new memory in multiples of the body."""
    tracemalloc.start()
    try:
        answer = await client.post(path, content=body, headers=headers)
        return answer, tracemalloc.get_traced_memory()[1] / len(body)
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("path", "template", "item", "detail"),
    [
        ("/api/jobs/bulk", '{"jobs":[%s]}', '{"type":"a"}', "jobs: must have at most 1,000 items"),
        ("/api/jobs/import", '{"jobs":[%s]}', '{"id":"","queue":"","type":""}', "jobs: must have at most 1,000 items"),
        ("/api/batches", '{"then":{"type":"a"},"jobs":[%s]}', '{"type":"a"}', "jobs: must have at most 10,000 items"),
        ("/api/batches", '{"jobs":[],"then":{"type":"a","tags":[%s]}}', '"ab"', "then.tags: must have at most 16"),
        ("/api/jobs/bulk", '{"jobs":[{"type":"a"},{"tags":[%s]}]}', '"ab"', "jobs[1].tags: must have at most 16"),
        (
            "/api/jobs/import",
            '{"jobs":[{"id":"ID","queue":"a","type":"a","payload":[%s]}]}',
            '["a"]',
            "1,048,576 bytes",
        ),
        ("/api/jobs/bulk", '{"jobs":[{"type":"a","payload":[%s]}]}', '["😀"]', "must be at most 1,048,576 bytes"),
        ("/api/jobs/bulk", '{"jobs":[{"type":"😀%s"}]}', "a", "jobs[0]: must have at most 2,097,152 bytes in type"),
    ],
)
async def test_too_much_json_is_refused_without_building_it(client, admin, path, template, item, detail):
    body, headers = (
        (template.replace("ID", str(uuid.uuid4())) % repeated(item)).encode(),
        admin | {"Content-Type": "application/json"},
    )
    await client.post(path, content=body, headers=headers)  # builds the decoders

    answer, peak = await send_traced(client, path, body, headers)

    assert detail in answer.json()["detail"]
    assert peak < 3


async def test_lists_at_their_limits_are_accepted(client, admin):
    job = {"type": "echo", "tags": [f"tag-{number}" for number in range(16)], "payload": {"tags": [0] * 17}}

    answer = await client.post("/api/jobs/bulk", json={"jobs": [job] * 1000}, headers=admin)

    assert len(answer.json()["ids"]) == 1000


async def test_a_form_with_too_many_fields_is_refused_without_parsing_it(client, admin):
    headers = {"Sec-Fetch-Site": "same-origin", "Content-Type": "application/x-www-form-urlencoded"}
    await client.post("/console/login", data={"username": "admin", "password": PASSWORD}, headers=headers)
    body = "&".join(f"{number:x}=" for number in range(160_000)).encode()
    await client.post("/console/jobs/new", content=body, headers=headers)  # loads the template

    answer, peak = await send_traced(client, "/console/jobs/new", body, headers)

    assert (answer.status_code, "at most 2,000 fields" in answer.text) == (400, True)
    assert peak < 3


@pytest.mark.parametrize(
    ("path", "limit"),
    [
        ("/api/jobs", "1,114,112"),
        ("/api/jobs/bulk", "16,777,216"),
        ("/enqueue", "1,048,576"),
        ("/console/login", "16,384"),
    ],
)
async def test_the_refusal_of_a_large_body_names_the_limit(client, admin, path, limit):
    kind = "application/x-www-form-urlencoded" if "console" in path else "application/json"
    headers = admin | {"Content-Type": kind, "Sec-Fetch-Site": "same-origin"}

    answer = await client.post(path, content=b" " * (int(limit.replace(",", "")) + 1), headers=headers)

    assert (answer.status_code, f"The limit is {limit} bytes" in answer.text) == (413, True)
