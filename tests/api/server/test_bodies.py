"""Reading JSON strictly: whatever comes in, the answer is a value or a list of problems."""

import json
from typing import Any

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from leaseforge.model.errors import BadInput
from leaseforge.model.limits import MAX_TAGS
from leaseforge.values.json_depth import MAX_JSON_DEPTH, check_json_depth
from leaseforge_api.jobs.requests import EnqueueManyRequest, JobRequest, job_from
from leaseforge_api.server.bodies import MAX_BODY_BYTES, read_json
from tests.support.generated_json import draw_documents, draw_text, write_string

MODELS = st.sampled_from([JobRequest, EnqueueManyRequest])
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(allow_nan=False, allow_infinity=False) | st.text(max_size=8),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(st.text(max_size=8), inner, max_size=4),
    max_leaves=12,
)
FIELDS = st.sampled_from([field.name for field in msgspec.structs.fields(JobRequest)] + ["colour", "jobs"])
ALMOST_JOBS = st.dictionaries(FIELDS, VALUES, max_size=6)


def read_or_refuse(body: bytes, model: type[Any]) -> Any:
    """The value, or None after a refusal that says something."""
    refusal: BadInput | None = None
    try:
        return read_json(body, model)
    except BadInput as refused:
        refusal = refused
    assert refusal.problems
    assert all(problem.message for problem in refusal.problems)
    return None


@given(st.binary(max_size=64), MODELS)
def test_any_bytes_are_read_or_refused(body: bytes, model: type[Any]) -> None:
    read_or_refuse(body, model)


@given(ALMOST_JOBS, MODELS, st.integers(0, 200))
@pytest.mark.slow
def test_almost_right_jobs_whole_or_torn_are_read_or_refused(asked: dict[str, Any], model: type[Any], cut: int) -> None:
    body = json.dumps({"jobs": [asked]} if model is EnqueueManyRequest else asked).encode()

    read_or_refuse(body, model)
    read_or_refuse(body[:cut], model)


@pytest.mark.slow
def test_parsed_input_becomes_a_job_or_is_refused_too() -> None:
    outcomes = set()

    @given(st.fixed_dictionaries({"type": st.just("echo")}, optional={"payload": VALUES}), ALMOST_JOBS)
    @example({"type": "echo"}, {"queue": "no spaces"})
    def check(valid: dict[str, Any], changes: dict[str, Any]) -> None:
        for asked in (valid, *(valid | {name: value} for name, value in changes.items()), changes):
            request = read_or_refuse(json.dumps(asked).encode(), JobRequest)
            if request is None:
                continue
            try:
                job = job_from(request, created_by="ada")
            except BadInput:
                outcomes.add("refused")
            else:
                assert job.payload == json.dumps(asked.get("payload", {})).encode()
                outcomes.add("job")

    check()

    assert outcomes == {"job", "refused"}


@pytest.mark.slow
@given(VALUES)
def test_a_payload_is_the_very_bytes_that_were_sent(payload: Any) -> None:
    sent = json.dumps(payload, ensure_ascii=False, indent=1).encode("utf-8", "replace")

    request = read_json(b'{ "payload" :' + sent + b', "type":"echo" }', JobRequest)

    assert isinstance(request.payload, msgspec.Raw)
    assert bytes(request.payload).strip() == sent.strip()


@pytest.mark.parametrize(
    ("raw", "is_fine"),
    [
        ("[" * MAX_JSON_DEPTH + "]" * MAX_JSON_DEPTH, True),
        ("[" * (MAX_JSON_DEPTH + 1) + "]" * (MAX_JSON_DEPTH + 1), False),
        ('{"a":' * (MAX_JSON_DEPTH + 1) + "1" + "}" * (MAX_JSON_DEPTH + 1), False),
        ("[" + ",".join(["[{}]"] * 10_000) + "]", True),
        ('["' + "[" * 1_000 + '"]', True),
        ('["\\"' + "[" * 1_000 + '"]', True),
        ('["\\\\",' + "[" * MAX_JSON_DEPTH + "]" * MAX_JSON_DEPTH + "]", False),
    ],
)
def test_depth_counts_brackets_outside_of_text(raw: str, is_fine: bool) -> None:
    if is_fine:
        check_json_depth(raw.encode(), "payload")
        return
    with pytest.raises(BadInput, match="128 levels"):
        check_json_depth(raw.encode(), "payload")


@pytest.mark.parametrize(("padding", "count"), [(0, 100), (MAX_BODY_BYTES, 1)])
def test_a_very_large_body_is_searched_for_its_first_problem_only(padding: int, count: int) -> None:
    unknown = ",".join(f'"{number}":1' for number in range(1_000))

    with pytest.raises(BadInput) as refused:
        read_json(f"{{{unknown}{' ' * padding}}}".encode(), EnqueueManyRequest)

    assert len(refused.value.problems) == count


@pytest.mark.parametrize("count", [MAX_TAGS, MAX_TAGS + 1])
def test_the_list_of_a_large_body_is_counted_whatever_its_items_hold(chance, count: int) -> None:
    for payload in draw_documents(chance, 20):
        tags = ",".join(write_string(chance, draw_text(chance)) for _ in range(count))
        body = f'{{"type":"echo","payload":{payload},{write_string(chance, "tags")}:[{tags}]}}'.ljust(100_000)

        is_refused = read_or_refuse(body.encode(), JobRequest) is None

        assert is_refused is (len(json.loads(body)["tags"]) > MAX_TAGS)


@pytest.mark.parametrize(
    ("body", "half"),
    [
        (rb'{"type": "a", "payload": "cut \ud83d"}', r"\ud83d"),
        (rb'{"type": "a", "payload": ["\ud83d\ude00", "\uDE00 cut"]}', r"\uDE00"),
        (rb'{"type": 7, "payload": "\\\ud83d\ud83d\ude00"}', r"\ud83d"),
        (rb'{"type": "a", "payload": "\\ud83d \ud83d\ude00"', None),
        (rb'{"type": "a", "payload": "\ud83d\ud', None),
    ],
)
def test_half_of_an_emoji_is_named(body, half):
    with pytest.raises(BadInput) as refused:
        read_json(body, JobRequest)

    assert (f"lone surrogate {half}. " if half else "not JSON: Input data was truncated") in str(refused.value)
