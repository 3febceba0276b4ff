"""The checks of Redis against servers that are restricted, incomplete, or of another kind than the URL says."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from leaseforge.common.redis_url import parse_redis_url
from leaseforge.model.errors import StoreUnsuitable
from leaseforge.store.async_store import Store, connect
from leaseforge.store.checks.inspection import check_at_start, inspect_store
from leaseforge.store.checks.probe import scratch_queues
from leaseforge.store.permissions import worker_permissions
from leaseforge.store.server_report import SendCommand
from tests.cluster.redis_cluster import SLOTS, Node, OwnCluster, running_node, slot_of
from tests.cluster.topologies import Topology, sentinel_topology
from tests.support.ports import free_port
from tests.support.servers import chosen_binary
from tests.support.waiting import eventually


class RestrictedStore(Store):
    """Imitates a hosted server by breaking each script that contains a text."""

    def __init__(self, node: Node, text: str, replacement: str) -> None:
        super().__init__(parse_redis_url(node.server.url))
        self.change = (text, replacement)

    def sender(self, **options: Any) -> SendCommand:
        ask = super().sender(**options)
        return lambda *command: ask(*(str(part).replace(*self.change) for part in command))


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with running_node(tmp_path, chosen_binary(), {}) as node:
        yield node


@pytest.fixture(scope="module")
def sentinels(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Topology]:
    with sentinel_topology(tmp_path_factory.mktemp("sentinels")) as topology:
        yield topology


async def report(store: Store) -> str:
    async with store:
        [findings] = (await inspect_store(store, worker_permissions(), every_script=True)).values()
    return "\n".join(f"{found.level} {found.check}: {found.detail}: {found.fix}" for found in findings)


async def start(url: str) -> None:
    async with connect(url, retry_s=0) as store:
        await check_at_start(store, worker_permissions())


@pytest.mark.parametrize(
    ("text", "replacement", "expected"),
    [
        ("#!lua", "#!other", "error lua: Redis refuses scripts that begin with #!lua"),
        ("cmsgpack", "missing", "error lua: Redis refuses cmsgpack"),
        ("string.sub(KEYS[1]", "error('undeclared key' .. KEYS[1]", "error lua: Redis refuses undeclared keys"),
        ("function renew(", "(", "error scripts: Redis refuses the script renew"),
        ("'state', 'completed'", "'state', 'dead'", "not completed after settle"),
        ("acl_check_cmd", "missing", "warning permissions"),
    ],
)
async def test_a_missing_feature_is_named(node: Node, text: str, replacement: str, expected: str) -> None:
    assert expected in await report(RestrictedStore(node, text, replacement))
    assert node.client.dbsize() == 0


@pytest.mark.parametrize("rule", ["-zremrangebyrank", "-del"])
async def test_the_scratch_job_finds_a_denied_command_and_leaves_no_key(node: Node, rule: str) -> None:
    node.client.execute_command("ACL", "SETUSER", "default", rule)

    text = await report(RestrictedStore(node, "acl_check_cmd", "missing"))

    assert "`leaseforge acl`" in text.partition("error job")[2]
    assert node.client.dbsize() == 0


@pytest.mark.parametrize("setting", ["maxmemory", "min-replicas-to-write"])
async def test_refused_writes_are_only_a_warning(node: Node, setting: str) -> None:
    node.client.config_set(setting, 1)

    text = await report(connect(node.server.url))

    assert "warning scripts" in text
    assert "error" not in text


@pytest.mark.parametrize(
    ("rule", "login", "level"),
    [("nopass", "", "warning"), ("nopass", "app:pw@", "warning"), (">pw", ":pw@", "ok"), ("off", "app:pw@", "ok")],
)
async def test_the_default_user_needs_a_password(node: Node, rule: str, login: str, level: str) -> None:
    node.client.execute_command("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all")
    node.client.execute_command("ACL", "SETUSER", "default", rule)

    assert f"{level} password" in await report(connect(f"redis://{login}127.0.0.1:{node.port}"))


@pytest.mark.parametrize("db", [0, 1])
async def test_a_wrong_scheme_stops_the_start(cluster: OwnCluster, sentinels: Topology, db: int) -> None:
    ports = {"cluster://": cluster.owner("sys").port, "sentinel://": parse_redis_url(sentinels.url).hosts[0][1]}

    for scheme, port in ports.items():
        with pytest.raises(StoreUnsuitable, match=scheme):
            await start(f"redis://127.0.0.1:{port}/{db}")


async def test_missing_slots_stop_the_start(tmp_path: Path) -> None:
    with running_node(tmp_path, chosen_binary(), {"cluster-enabled": "yes"}) as node:
        node.cluster("ADDSLOTSRANGE", 0, 15_999)

        with pytest.raises(StoreUnsuitable, match=r"16,000 of 16,384 slots .* --cluster fix"):
            await start(f"cluster://127.0.0.1:{node.port}")


def test_every_slot_has_a_scratch_queue() -> None:
    assert len(set(map(slot_of, scratch_queues()))) == SLOTS


async def test_sentinel_needs_three_sentinels_and_two_replicas(sentinels: Topology) -> None:
    async def reports(expected: str, url: str) -> bool:
        return expected in await report(connect(url))

    complete = await report(connect(sentinels.url))
    assert "ok sentinels: 3 usable" in complete
    assert "warning failover" not in complete

    port = free_port()
    assert await reports(f"{port} does not confirm", sentinels.url.replace("//", f"//127.0.0.1:{port},"))

    sentinels.replicas[0].server.stop()
    sentinels.sentinels[2].end()
    url = sentinels.url.rpartition(",")[0] + "/jobs"
    await eventually(lambda: reports("warning sentinels: only 2 usable", url), within_s=30, every_s=0.5)
    assert await reports("warning failover: 1 of 2 replicas", url)
