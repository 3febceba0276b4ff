"""Fixtures every test may use: a real server of this session's own, and a clean database on it for each test.

Tests never touch a server they did not start; LEASEFORGE_REDIS_URL of the caller is ignored on purpose.
"""

import gc
import os
import random
import re
import sys
from collections.abc import AsyncIterator, Generator, Iterator
from contextlib import closing, nullcontext
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

from leaseforge.store.async_store import Store, connect
from leaseforge.store.sync_store import SyncStore, connect_sync
from leaseforge_auth.accounts import passwords
from tests.cluster.topologies import running_databases
from tests.engine.features.journal.postgres import PgBouncer, PostgresServer
from tests.groups import add_marks, is_slow_file
from tests.support import Databases, OwnServer, reset_ignored_signals, start_server
from tests.support.fork_server import ForkServer
from tests.support.leaseforge_processes import SharedServer, start_api_server
from tests.support.processes import ProcessGroup, StartProcess
from tests.support.programs import RUNNING_TEST, find_program
from tests.support.secure_redis import IS_SECURE, secure_stores, take_refusals
from tests.support.servers import IS_CLUSTER
from tests.support.shortcuts import REAL_HASH_COST, take_shortcuts

take_shortcuts()

# A busy machine is no failure: hypothesis limits the time of an example and of generating it.
# Every run tries the same examples.
settings.register_profile("leaseforge", deadline=None, derandomize=True, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("leaseforge")

LONG_FILES = (
    "tests/deploy/test_redis_life.py",
    "tests/model/test_engine_model.py",
    "tests/worker/effects/test_effects.py",
)
"""These files start first. In their usual place, each would run alone for minutes at the end of its group."""


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Spares `make test` the import of files whose tests are all slow."""
    if not (re.fullmatch(r"not slow( and not \w+)*", config.option.markexpr) and collection_path.match("test_*.py")):
        return None
    # False would overrule --ignore.
    return True if is_slow_file(collection_path, config.rootpath) else None


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Puts each test into its group, and the long files first."""
    items.sort(key=lambda item: not item.nodeid.startswith(LONG_FILES))
    add_marks(items)
    for item in items:
        if sys.platform != "linux" and item.get_closest_marker("linux"):
            item.add_marker(pytest.mark.skip(reason="needs Linux"))
    if IS_CLUSTER:
        config.hook.pytest_deselected(items=[item for item in items if _needs_one_server(item)])
        items[:] = [item for item in items if not _needs_one_server(item)]


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Spares the garbage collector the modules and the tests. They stay until the end, and each scan is slow."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


@pytest.fixture(scope="module", autouse=True)
def _freeze_survivors() -> None:
    """Does the same for what earlier modules leave in caches. A scan of all that can outlast a call's timeout."""
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Records the test for `require_system_mark`."""
    RUNNING_TEST[:] = [item]


def _needs_one_server(item: pytest.Item) -> bool:
    fixtures = getattr(item, "fixturenames", ())
    return bool(item.get_closest_marker("one_server") or {"server", "own_server", "full_server"}.intersection(fixtures))


@pytest.fixture(scope="session")
def anyio_backend() -> str:
    """One asyncio loop for all fixtures and tests of the session."""
    return "asyncio"


@pytest.fixture(scope="session", autouse=True)
def _no_settings_from_outside() -> Iterator[None]:
    """The caller's settings, OpenTelemetry's too, must not decide what a test sees."""
    with pytest.MonkeyPatch.context() as patch:
        for name in list(os.environ):
            if name.startswith(("LEASEFORGE_", "OTEL_")) and not name.startswith("LEASEFORGE_TEST_"):
                patch.delenv(name)
        # Each child process would compile all its modules again.
        patch.delenv("PYTHONDONTWRITEBYTECODE", raising=False)
        yield


@pytest.fixture(scope="session", autouse=True)
def _default_signals_in_children() -> None:
    """Tests that interrupt a child process also work when they run in the background."""
    reset_ignored_signals()


@pytest.fixture(scope="session")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OwnServer]:
    """The session's own server: `embedded` or `redis` after LEASEFORGE_TEST_SERVER."""
    own = start_server(tmp_path_factory.mktemp("redis"))
    yield own
    own.embedded.stop()


@pytest.fixture(scope="module", autouse=IS_SECURE)
def _secure_stores(request: pytest.FixtureRequest) -> Iterator[None]:
    """Tests of the engine and the worker use the worker's Redis user, all others the server's."""
    path = request.path.relative_to(Path(__file__).parent)
    # The client's bulk tests run the server's bulk runner, which writes the audit trail.
    is_worker = path.parts[0] in ("engine", "worker") and path != Path("engine/client/test_bulk.py")
    with pytest.MonkeyPatch.context() as patch:
        secure_stores(patch, "worker" if is_worker else "server")
        yield
    assert take_refusals() == []


@pytest.fixture(scope="session")
def databases(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Databases]:
    """The session's server, or its cluster with LEASEFORGE_TEST_SERVER=cluster."""
    if IS_CLUSTER:
        with running_databases(tmp_path_factory.mktemp("cluster")) as cluster:
            yield cluster
    else:
        yield request.getfixturevalue("server")


@pytest.fixture
def redis_url(databases: Databases) -> str:
    """The URL of an empty logical database; `store` and `sync_store` of the same test use this one."""
    return databases.clean_database()


@pytest.fixture
async def store(redis_url: str) -> AsyncIterator[Store]:
    """An async store on the test's own database."""
    connected = connect(redis_url)
    yield connected
    await connected.aclose()


@pytest.fixture
def sync_store(redis_url: str) -> Iterator[SyncStore]:
    """A sync store on the test's own database."""
    connected = connect_sync(redis_url)
    yield connected
    connected.close()


@pytest.fixture(scope="module")
def paused_incident_loops() -> Iterator[None]:
    """Keeps the application that a file's tests share from evaluating incidents, alerting and trimming on a timer.

    A round in the middle of a test would cache or store what it finds in half of the test's data.
    Tests call `evaluate_incidents` and `dispatch_alerts` instead.
    """
    with pytest.MonkeyPatch.context() as patch:
        # These loops wait before their first round.
        patch.setattr("leaseforge_control.background.incident_evaluator.EVERY_S", 86_400)
        patch.setattr("leaseforge_control.background.alert_dispatcher.IDLE_S", 86_400)
        patch.setattr("leaseforge_control.background.statistics_rollup.TRIM_EVERY_S", 86_400)
        yield


@pytest.fixture
def chance(request: pytest.FixtureRequest) -> random.Random:
    """Random numbers, the same in every run except in soak tests. LEASEFORGE_TEST_SEED repeats a failed run."""
    default = random.randrange(1, 2**31) if request.node.get_closest_marker("soak") else 1
    seed = int(os.environ.get("LEASEFORGE_TEST_SEED", 0)) or default
    print(f"LEASEFORGE_TEST_SEED={seed}")
    return random.Random(seed)


@pytest.fixture
def real_hash_cost(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each new `Passwords` of this process hashes at the product's cost."""
    for name, value in REAL_HASH_COST.items():
        monkeypatch.setattr(passwords, name, value)


@pytest.fixture(scope="session")
def postgres() -> Iterator[PostgresServer]:
    """The session's own Postgres."""
    with closing(PostgresServer()) as server:
        yield server


@pytest.fixture
def pgbouncer(postgres: PostgresServer) -> Iterator[PgBouncer]:
    """A PgBouncer in front of `postgres`."""
    with closing(PgBouncer(postgres)) as pooler:
        yield pooler


@pytest.fixture(scope="session")
def promtool() -> str:
    """The path of Prometheus' tool."""
    return find_program("promtool")


@pytest.fixture(scope="session")
def fork_server(_default_signals_in_children: None) -> Iterator[ForkServer | None]:
    """Starts `python -m MODULE` without the time for imports. It needs Linux; elsewhere programs start as usual."""
    with closing(ForkServer()) if sys.platform == "linux" else nullcontext() as server:
        yield server


@pytest.fixture(scope="session")
def shared_server(fork_server: ForkServer, tmp_path_factory: pytest.TempPathFactory) -> Iterator[SharedServer]:
    """The process behind `api_server`. Starting a server takes seconds, so all tests share one.

    It has a Redis of its own, because some tests count the commands that `server` gets.
    """
    folder = tmp_path_factory.mktemp("server")
    with running_databases(folder / "redis") as own, ProcessGroup(folder, fork_server) as start:
        redis_url = own.clean_database()
        yield SharedServer(start_api_server(start, redis_url), redis_url)


@pytest.fixture
def api_server(shared_server: SharedServer) -> SharedServer:
    """A running `leaseforge server` with default settings and no data but its administrator."""
    shared_server.reset()
    return shared_server


@pytest.fixture
def processes(tmp_path: Path, fork_server: ForkServer) -> Iterator[StartProcess]:
    """Starts child processes that end with the test: `processes([sys.executable, "-m", ...], env={...})`."""
    with ProcessGroup(tmp_path, fork_server) as group:
        yield group
