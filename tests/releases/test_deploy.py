"""The Redis that the deployment files of the latest release set up keeps its data through the upgrade."""

import pytest

from tests.deploy.test_redis_life import both_platforms, finish_upgrade, install, observe, use  # noqa: F401
from tests.releases.dumps import LATEST

pytestmark = [pytest.mark.system, pytest.mark.linux]


@both_platforms
def test_upgrade_keeps_jobs_accounts_and_tokens(install, kind):  # noqa: F811
    platform = install(kind, LATEST.commit)
    credentials = use(platform, "first")
    before = observe(platform, credentials)

    platform.pull()
    finish_upgrade(platform)

    assert len(before["jobs"]) == 22
    assert observe(platform, credentials) == before
