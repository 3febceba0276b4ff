"""Which errors share a group."""

from collections import defaultdict
from pathlib import Path

import pytest

from leaseforge.core.transitions.settle.fingerprints import fingerprint


def test_sample_errors_are_grouped_by_their_cause() -> None:
    causes, keys = defaultdict(set), defaultdict(set)
    for row in Path(__file__).with_name("error_samples.tsv").read_text("utf-8").splitlines()[1:]:
        cause, job_type, kind, frame, _, message = row.split("\t")
        key = fingerprint(job_type, kind, message.replace("\\n", "\n"), frame)
        causes[key].add(cause)
        keys[job_type, cause].add(key)

    assert [merged for merged in causes.values() if len(merged) > 1] == []
    # S3 clients describe a missing object in two different sentences.
    assert [cause for cause, split in keys.items() if len(split) > 1] == [("work", "404")]


@pytest.mark.parametrize(
    ("first", "second", "is_same"),
    [
        (("x", "shop:pay:10"), ("x", "shop:pay:12"), True),
        (("x", "shop:pay:10"), ("x", "shop:refund:10"), False),
        (("status 404", ""), ("status 503", ""), False),
        (("order 404", ""), ("order 503", ""), True),
        (("can't find 'ann'", ""), ("can't find 'bob'", ""), True),
        (("Request req_AbCdEfGh", ""), ("Request req_1bCdEfGh", ""), True),
        (('constraint "a_39d7a007_uniq"', ""), ('constraint "b_35fc85ae_uniq"', ""), False),
    ],
)
def test_only_what_identifies_a_bug_changes_the_key(
    first: tuple[str, str], second: tuple[str, str], is_same: bool
) -> None:
    assert (fingerprint("work", "Broken", *first) == fingerprint("work", "Broken", *second)) is is_same
