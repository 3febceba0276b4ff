"""A primary with its Sentinels for each test file."""

import pytest

from tests.cluster.topologies import sentinel_topology


@pytest.fixture(scope="module")
def topology(tmp_path_factory):
    with sentinel_topology(tmp_path_factory.mktemp("sentinels")) as made:
        yield made
