"""The report of a healthy Redis server."""

from leaseforge.store.server_report import Memory, Persistence, ServerReport

MEMORY = Memory(used=100, peak=120, limit=None, policy="noeviction", evicted=0)
DISK = Persistence(append_only=True, append_ok=True, fsync="everysec", snapshot_ok=True, saved_at=None, changes_since=3)
HEALTHY = ServerReport(
    address="single 127.0.0.1:6379/0",
    software="Redis 7.0.15",
    mode="standalone",
    role="master",
    uptime_s=100,
    clients=3,
    blocked_clients=1,
    rejected=0,
    replicas=0,
    calls_per_s=10,
    memory=MEMORY,
    persistence=DISK,
    latency_ms=0.4,
    clock_ahead_ms=0.2,
    slow=(),
    refused=(),
)
