"""A client without a URL finds Redis."""

from pathlib import Path

import pytest

from leaseforge import AsyncClient, BadInput, Client
from leaseforge.client import url
from leaseforge.common.redis_url import parse_redis_url
from leaseforge.features.embedded.server import EmbeddedServer
from leaseforge.model.errors import SettingsError


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_each_source_of_the_url_overrides_the_one_before(
    kind: type[Client | AsyncClient], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("LEASEFORGE_REDIS_URL", raising=False)
    assert kind().store.address == parse_redis_url("redis://127.0.0.1:6379/0")

    dev_folder = tmp_path / ".leaseforge" / "redis"
    dev_folder.mkdir(parents=True)
    assert kind().store.address == parse_redis_url(EmbeddedServer(dev_folder).url)

    (tmp_path / "url").write_text("rediss://file/0\n")
    monkeypatch.setenv("LEASEFORGE_REDIS_URL_FILE", "url")
    assert kind().store.address == parse_redis_url("rediss://file/0")

    monkeypatch.delenv("LEASEFORGE_REDIS_URL_FILE")
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", "rediss://variable/0")
    assert kind().store.address == parse_redis_url("rediss://variable/0")

    assert kind("rediss://argument/0").store.address == parse_redis_url("rediss://argument/0")


def test_an_empty_url_is_an_error() -> None:
    with pytest.raises(BadInput):
        Client("")


@pytest.mark.parametrize(
    ("configured", "variable", "chosen"),
    [
        (None, "", "redis://default"),
        (None, "rediss://jobs", "rediss://jobs"),
        ("rediss://shop", "", "rediss://shop"),
        ("rediss://producer:a@jobs", "rediss://worker:b@jobs", "rediss://worker:b@jobs"),
        ("redis://LOCALHOST", "redis://[::1]:6379/0?protocol=2", "redis://[::1]:6379/0?protocol=2"),
    ],
)
def test_worker_uses_the_redis_that_its_tasks_configure(monkeypatch, configured, variable, chosen):
    monkeypatch.setattr(url, "configured_url", configured)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", variable)

    assert url.choose_worker_url(variable or "redis://default") == chosen


@pytest.mark.parametrize("configured", ["rediss://:hunter2@shop", "rediss://jobs:6380", "rediss://jobs/1"])
def test_worker_refuses_two_different_databases(monkeypatch, configured):
    monkeypatch.setattr(url, "configured_url", configured)
    monkeypatch.setenv("LEASEFORGE_REDIS_URL", "rediss://:hunter2@jobs")

    with pytest.raises(SettingsError, match=r"would use .* jobs:6379/0, but your code sends jobs to") as refused:
        url.choose_worker_url("rediss://:hunter2@jobs")

    assert "hunter2" not in str(refused.value)
