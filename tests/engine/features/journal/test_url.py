"""Pasted Postgres URLs work, or the message says what to change. Postgres is real, with TLS and a password."""

import pytest

from leaseforge.features.journal.postgres import ConnectionPool, connect
from leaseforge.features.journal.url import postgres_url
from leaseforge.model.errors import JournalUnavailable
from tests.engine.features.journal.postgres import PASSWORD, PostgresServer

IS_ENCRYPTED = "SELECT ssl FROM pg_stat_ssl WHERE pid = pg_backend_pid()"


def url_of(postgres: PostgresServer, query: str) -> str:
    return f"postgresql://postgres:{PASSWORD}@127.0.0.1:{postgres.port}/postgres?{query.format(ca=postgres.ca_file)}"


@pytest.mark.parametrize(
    "pasted",
    [
        " postgresql://ada:p%40ss@db/jobs\r\n",
        "psql 'postgresql://ada:p%40ss@db/jobs'",
        'DATABASE_URL="postgresql://ada:p%40ss@db/jobs"',
        "PostgreSQL://ada:p%40ss@db/jobs",
        "postgresql+asyncpg://ada:p%40ss@db/jobs",
        "jdbc:postgresql://ada:p%40ss@db/jobs",
        "postgresql://ada:p@ss@db/jobs",
    ],
)
def test_pasted_url_reads_like_a_clean_one(pasted: str) -> None:
    assert postgres_url(pasted) == "postgresql://ada:p%40ss@db/jobs"


@pytest.mark.parametrize(
    ("pasted", "advice"),
    [
        ("postgresql://ada:[YOUR-PASSWORD]@db/jobs", "replace it with the password"),
        ("host=db user=ada password=hunter2", "must be a URL such as"),
        ("postgresql://ada:hunter2[@db/jobs", "encode special characters"),
    ],
)
def test_setting_that_is_no_url_is_explained(pasted: str, advice: str) -> None:
    with pytest.raises(ValueError, match=advice) as caught:
        postgres_url(pasted)

    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    "query",
    [
        "sslmode=require&channel_binding=require",
        "sslmode=verify-full&sslrootcert=system",
        "sslmode=require&connect_timeout=15&keepalives=1&keepalives_idle=30&gssencmode=disable",
        "sslmode=require&pgbouncer=true&connection_limit=1&schema=public&supa=base-pooler.x",
        "ssl=true",
        "sslmode=no-verify",
        "options=-c%20work_mem%3D8MB&application_name=jobs",
    ],
)
async def test_options_of_providers_work(postgres: PostgresServer, query: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("SSL_CERT_FILE", str(postgres.ca_file))
    pool = ConnectionPool(url_of(postgres, query))

    async with connect(url_of(postgres, query)) as alone, pool.running(), pool.transaction() as pooled:
        assert await alone.fetchval(IS_ENCRYPTED)
        assert await pooled.fetchval(IS_ENCRYPTED)


@pytest.mark.parametrize(
    ("query", "advice"),
    [
        ("sslrootcert=system", "not trusted.*Add sslrootcert="),
        ("sslmode=require&channel_binding=require", "not trusted.*Add sslrootcert="),
        ("sslmode=verify-full", "cannot be checked.*sslrootcert=system"),
        ("sslmode=verify-full&sslrootcert={ca}.gone", "does not exist: correct sslrootcert"),
        (f"sslmode=verify-full&sslrootcert={__file__}", "check sslmode and the certificate files"),
        ("target_session_attrs=standby", "needs the primary"),
        ("gssencmode=require", "replace gssencmode"),
        ("sslmode=disable&colour=blue", '"colour". Remove it'),
    ],
    ids=lambda value: value[:24],
)
async def test_refusal_says_what_to_change(postgres: PostgresServer, query: str, advice: str) -> None:
    with pytest.raises(JournalUnavailable, match=advice) as caught:
        async with connect(url_of(postgres, query)):
            pass

    assert PASSWORD not in str(caught.value)


async def test_certificate_for_another_host_has_its_own_advice(postgres: PostgresServer) -> None:
    # 127.1 is the same loopback address, under a name that the certificate lacks.
    with pytest.raises(JournalUnavailable, match="Use the host name from the certificate"):
        async with connect(postgres.tls_dsn().replace("127.0.0.1", "127.1")):
            pass
