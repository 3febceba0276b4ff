import pytest

from leaseforge.core.transitions.claim.exchange import exchange_call
from leaseforge_cli.exit_codes import ExitCode
from tests.cli.conftest import add, state
from tests.support import eventually_sync

pytestmark = pytest.mark.usefixtures("api")


def test_running_job_is_listed_and_restarted(run, api_store):
    job_id = add(api_store, "cli.leases")
    api_store.run(exchange_call("cli.leases", run_id="gone", number=1, lease_ms=60_000, want=1))

    assert job_id in run("leases").out
    assert run("leases", "list", "--queue", "cli.leases").out.split()[10:15] == [
        job_id,
        "cli.leases",
        "echo",
        "running",
        "1",
    ]
    assert "worker has stopped" in run("leases", "stack", job_id).err
    assert run("leases", "restart", job_id).code == ExitCode.USAGE
    assert run("leases", "restart", job_id, "--yes").out == f"{job_id} restarted\n"
    assert state(api_store, job_id) == "ready"


def test_job_with_an_expired_lease_is_not_listed_as_running(run, api_store):
    add(api_store, "cli.expired")
    api_store.run(exchange_call("cli.expired", run_id="gone", number=1, lease_ms=1, want=1))

    eventually_sync(lambda: run("leases", "list", "--queue", "cli.expired").out.split()[13] == "expired")


@pytest.mark.parametrize(("text", "seconds"), [("10m", 600), ("90", 90), ("off", None)])
def test_queue_says_when_a_job_is_stuck(run, text, seconds):
    queue = run("queues", "limit", "cli.stuck", "--stuck-after", text, "--json").json()

    assert queue["limits"]["stuck_after_seconds"] == seconds
