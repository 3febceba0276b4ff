"""The image tests share one store, so that each stage of the Dockerfile is built once."""

import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.builder import builder
from tests.deploy.images import Images


@pytest.fixture(scope="session")
def images() -> Iterator[Images]:
    made = Images(builder(), Path(tempfile.mkdtemp(prefix="leaseforge-images-")))
    try:
        made.prepare()
        yield made
    finally:
        made.close()
