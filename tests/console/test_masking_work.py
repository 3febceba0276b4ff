"""Masking does a bounded amount of work for each byte, whatever the shape of the JSON."""

import json
import sys

import pytest
import sentry_sdk  # noqa: F401 - the masking reads its options

from leaseforge.common import redaction
from leaseforge.observability.sentry_masking import mask_event
from leaseforge.values.json_depth import MAX_JSON_DEPTH
from leaseforge_console.formatting.payloads import _show_cached
from leaseforge_console.job_detail.downloads import as_file
from leaseforge_console.job_detail.json_text import restored, with_markers
from leaseforge_control.copied_masks import check_no_copied_mask, has_copied_mask
from leaseforge_control.masking import shown

JSON = "application/json"
MAX_WORK_PER_BYTE = 40
SCANNERS = {redaction._classify_name.__code__: "name", redaction.redacted_text.__code__: "text"}
ITEMS = (1, 4242424242424242, "a", "[masked]", "--password", "a [masked] b", [], {}, [1], {"pin": 1}, {"a": "a"})


def edit(content):
    marked, secrets = with_markers(content.decode())
    restored(marked, secrets)


READERS = {
    "api": shown,
    "new job": has_copied_mask,
    "edit": lambda content: check_no_copied_mask(b'["a [masked] c", %b]' % content, content, JSON),
    "page": lambda content: _show_cached.__wrapped__(content, JSON),
    "download": lambda content: as_file(content, JSON, job_id="1", part="payload"),
    "editor": edit,
}


def count_work(read, content):
    """Counts each call and each step of a generator, and each character that the masking patterns get."""
    work = 0

    def count(frame, event, _):
        nonlocal work
        if event == "c_call":
            work += 1
        elif event == "call":
            work += 1 + (len(frame.f_locals[SCANNERS[frame.f_code]]) if frame.f_code in SCANNERS else 0)

    sys.setprofile(count)
    try:
        read(content)
    finally:
        sys.setprofile(None)
    return work


def draw_shape(chance):
    """Draws JSON in which a name, a depth and a number of items are each small or large."""
    value = chance.choices([chance.choice(ITEMS), chance.choice(ITEMS)], k=chance.choice((1, 600)))
    if chance.random() < 0.3:
        value = {str(number): item for number, item in enumerate(value)}
    wrap = chance.choice((lambda inner: [inner], lambda inner: [1, inner], lambda inner: {"a": inner}))
    for _ in range(chance.choice((0, MAX_JSON_DEPTH - 4))):
        value = wrap(value)
    name = chance.choice(("n", "a-b ", "max_tokens")) * chance.choice((1, 1500)) + chance.choice(("", "cards"))
    return json.dumps({name: value, "note": "[masked]"}, separators=(",", ":")).encode()


@pytest.mark.parametrize("reader", READERS)
def test_work_grows_with_the_size_of_the_input(reader, chance):
    for _ in range(25):
        content = draw_shape(chance)

        assert count_work(READERS[reader], content) <= MAX_WORK_PER_BYTE * len(content), content[-200:]


def test_an_event_for_sentry_is_not_searched_once_for_each_secret(chance):
    secrets = [chance.randbytes(5).hex() for _ in range(2000)]
    payload = json.dumps([{"token": secret} for secret in secrets]).encode()
    frame = {"vars": {f"row{number}": f"sent {secret}" for number, secret in enumerate(secrets)}}
    event = {"exception": {"values": [{"stacktrace": {"frames": [frame]}}]}}

    assert count_work(lambda content: mask_event(event, None, content), payload) <= MAX_WORK_PER_BYTE * len(payload)
    assert set(frame["vars"].values()) == {"sent [masked]"}
