"""The server that leads incidents and alerts is killed while an incident opens."""

import signal

import httpx
import pytest
import redis

from tests.support.leaseforge_processes import start_api_server
from tests.support.processes import StartProcess
from tests.support.waiting import eventually_sync
from tests.support.webhook import serve_webhook


@pytest.mark.soak
@pytest.mark.timeout(240)
def test_one_message_arrives_when_the_leader_dies_while_sending(processes: StartProcess, redis_url: str) -> None:
    leader = start_api_server(processes, redis_url, ALERT_PRIVATE_HOSTS="127.0.0.1")

    def kill_leader_and_drop_message(_: dict[str, str]) -> int:
        webhook.status = lambda _: 200
        leader.process.signal(signal.SIGKILL)
        return 503

    with serve_webhook() as webhook, redis.Redis.from_url(redis_url) as client:
        webhook.status = kill_leader_and_drop_message
        rule = {"url": webhook.url, "filter": {"critical_only": True}}
        httpx.put(f"{leader.url}/api/alerts/ops", json=rule, headers=leader.login(), timeout=60).raise_for_status()
        eventually_sync(lambda: client.exists("lf:{sys}:leader:alerts", "lf:{sys}:leader:incidents") == 2, within_s=30)
        for _ in range(2):
            start_api_server(processes, redis_url, ALERT_PRIVATE_HOSTS="127.0.0.1")

        def wait_for_round(role: str) -> None:
            before = client.hgetall(f"lf:{{sys}}:leader:{role}")
            eventually_sync(lambda: client.hgetall(f"lf:{{sys}}:leader:{role}") != before, within_s=60)

        client.config_set("maxmemory-policy", "allkeys-lru")
        try:
            eventually_sync(lambda: webhook.accepted, within_s=120)
            for role in ("incidents", "alerts", "alerts"):
                wait_for_round(role)
        finally:
            client.config_set("maxmemory-policy", "noeviction")

    assert [message["title"] for message in webhook.accepted] == ["[development] Redis may evict jobs"]
