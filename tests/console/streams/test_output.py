"""The output on a job's page."""

import pytest

from leaseforge.core.queries.jobs import get_job
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.model.keys import queue_key
from leaseforge.model.streams import StreamEvent
from leaseforge_auth.access.permissions import Role
from leaseforge_console.streams.views import SHOWN_BYTES, build_output
from tests.api.support import claim_job, settle
from tests.support.raw_client import raw_client
from tests.support.streams import emit_call

KEY = "-----BEGIN PRIVATE KEY-----\n" + "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7VJTUt9Us8cKj\n" * 3


@pytest.fixture
async def running_job(store, stranger):
    return await store.run(get_job((await claim_job(store)).id))


def text_of(job, first, *values):
    events = [StreamEvent("", first), *(StreamEvent("", "value", "", value) for value in values)]
    return "".join(part.text for part in build_output(job, events, ()).parts)


async def test_the_page_joins_masks_and_escapes_the_output(visit, store):
    admin, job = await visit(Role.ADMIN), await claim_job(store)
    assert 'id="output"' not in (await admin.get(f"/console/jobs/{job.id}")).text
    values = "<img src=x> use sk_li", "ve_4eC39HqLyjWDarjt ", {"delta": "hunter2"}, "now"
    await store.run(emit_call(job, *values, step="<b>"))
    await settle(store, job, Outcome.COMPLETE)

    page = (await admin.get(f"/console/jobs/{job.id}")).text

    assert "<pre>&lt;img src=x&gt; use [masked value] now</pre>" in page
    assert "<h3>&lt;b&gt;</h3>" in page
    assert "are not shown: 1" in page
    assert "hunter2" not in page


async def test_the_page_says_when_the_output_has_expired(operator, store, redis_url):
    job = await claim_job(store)
    await store.run(emit_call(job, "Hello"))
    await settle(store, job, Outcome.COMPLETE)
    with raw_client(redis_url) as raw:
        assert raw.delete(queue_key("default", f"job:{job.id}:stream"))

    assert "The output is no longer stored." in await operator.text(f"/console/jobs/{job.id}")


async def test_a_user_who_may_not_read_payloads_sees_no_output(viewer, store):
    job = await claim_job(store)
    await store.run(emit_call(job, "confidential text "))

    for path in (f"/console/jobs/{job.id}", f"/console/jobs/{job.id}/panel"):
        assert "confidential" not in await viewer.text(path)


@pytest.mark.parametrize(
    "secret",
    [
        "sk-proj-4eC39HqLyjWDarjtT1zdp7dc",
        "postgres://ada:huntär2@db",
        "4242 4242 4242 4242.",
        "4242-" * 3 + "4242 ",
        KEY,
    ],
)
async def test_no_piece_of_a_secret_shows_while_it_arrives(running_job, secret):
    pieces = ["4eC3", "hunt", "4242", "MIIE"]

    for length in range(len(secret) + 1):
        text = text_of(running_job, "start", "Take ", secret[:length])
        assert text.startswith("Take ")
        assert not any(piece in text for piece in pieces), text


@pytest.mark.parametrize(
    ("rest", "shown"),
    [
        ("C39HqLyjWDarjtT1zdp7dc\nand more ", "and more "),
        ("42 4242 4242 4242\nand more ", "and more "),
        ('word": "correct horse battery",\nand more ', "and more "),
        ("kie: theme=dark; id=hunter2\nand more ", "and more "),
        (KEY[40:] + "dGhlIGVuZA==\n-----END PRIVATE KEY----- ", "-----END PRIVATE KEY----- "),
        pytest.param("好" * 4_100, "好" * 4, id="long line"),
    ],
)
async def test_the_rest_of_a_secret_does_not_show_after_a_gap(running_job, rest, shown):
    assert text_of(running_job, "gap", rest) == shown


async def test_the_page_has_the_end_of_the_latest_attempt(running_job):
    def part(name, text):
        return StreamEvent("", "start", name), StreamEvent("", "value", name, text)

    events = [*part("old", "x "), *part("long", "word " * 20_000), *part("done", "wrong"), *part("done", "right")]

    output = build_output(running_job, events, {"done"})

    long, done = output.parts
    assert (output.is_cut, done.text, done.is_open, long.is_open) == (True, "right", False, True)
    assert len(long.text.encode()) == SHOWN_BYTES - len("right")


async def test_a_part_keeps_its_place_when_it_starts_again(running_job):
    def part(name, *values):
        return StreamEvent("", "start", name), *(StreamEvent("", "value", name, value) for value in values)

    events = [*part("", "Hello "), *part("one", "1 "), *part("failed", "x "), *part("failed"), *part("", "Hello ")]

    assert [part.text for part in build_output(running_job, events, ()).parts] == ["Hello ", "1 "]
