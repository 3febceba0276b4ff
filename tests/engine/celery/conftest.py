import sys

import pytest

from leaseforge import Client
from leaseforge.celery import Celery
from leaseforge.client.default import redirect_to
from tests.engine.celery.support import isolated_adapter


@pytest.fixture
def app():
    with isolated_adapter():
        yield Celery("shop")


@pytest.fixture
def client(redis_url):
    with redirect_to(redis_url), Client() as client:
        yield client


@pytest.fixture
def invoice(app):
    @app.task(name="invoice")
    def invoice(order, due=None, *lines):
        return repr((order, due, lines))

    return invoice


@pytest.fixture
def start(processes, redis_url, tmp_path):
    """Writes modules and starts Python."""

    def start(*arguments, env=None, **sources):
        for name, source in sources.items():
            (tmp_path / f"{name}.py").write_text(source)
        ours = {"LEASEFORGE_REDIS_URL": redis_url, "LEASEFORGE_METRICS_ADDR": "off"}
        return processes([sys.executable, *arguments], cwd=tmp_path, env=ours | (env or {}))

    return start
