"""`make test-previous` follows internal names that moved, and hides no change of a documented name."""

from unittest.mock import sentinel

import pytest

from leaseforge.common.redaction import MASK
from leaseforge.common.redis_url import parse_redis_url
from leaseforge.core.transitions.enqueue.calls import store_jobs
from leaseforge.model.limits import CHUNK
from tests.releases.imports import rewrite_tests


def rewrite_and_run(copy, source, file="tests/test_a.py"):
    (copy / "README.md").write_text("Import `parse_redis_url` from `leaseforge.shown`, or use `leaseforge.other.MASK`.")
    (copy / file).parent.mkdir(parents=True)
    (copy / file).write_text(source)
    rewrite_tests(copy)
    names = {}
    exec((copy / file).read_text(), names)
    return names["value"]


@pytest.mark.parametrize(
    ("source", "value"),
    [
        ("from leaseforge.earlier import (\n    gone,\n    parse_redis_url as value,\n)", parse_redis_url),
        ("from leaseforge.earlier.redaction import MASK\nvalue = MASK", MASK),
        ("from leaseforge.core.transitions.enqueue import store_jobs as value", store_jobs),
        ("from leaseforge.earlier import limits\nvalue = limits.__name__", "leaseforge.model.limits"),
        ("if True:\n    from leaseforge.earlier import gone as value", sentinel.gone),
        ("from leaseforge.model import limits\nvalue = limits.CHUNK, limits.GONE", (CHUNK, sentinel.GONE)),
    ],
)
def test_file_with_a_moved_or_removed_internal_name_still_loads(tmp_path, source, value):
    assert rewrite_and_run(tmp_path, source) == value


@pytest.mark.parametrize(
    ("file", "source"),
    [
        ("tests/test_a.py", "from leaseforge.shown import gone, parse_redis_url"),
        ("tests/test_a.py", "from leaseforge.other import MASK"),
        ("examples/a.py", "from leaseforge.earlier import MASK"),
        ("tests/releases/c396510e/examples/a.py", "from leaseforge.earlier import MASK"),
    ],
)
def test_moved_name_of_the_manual_or_an_example_still_fails(tmp_path, file, source):
    with pytest.raises(ImportError):
        rewrite_and_run(tmp_path, source, file)
