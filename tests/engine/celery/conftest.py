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
