"""Tasks that call a provider on 127.0.0.1, and one that needs none."""

import sys
import uuid

import requests

from leaseforge import Context, task
from tests.loopback_only import refuse_other_hosts

sys.addaudithook(refuse_other_hosts)
session = requests.Session()
session.trust_env = False


@task(queue="billing", max_attempts=10, retry_delay=0.2, max_retry_delay=1)
def charge(port: int) -> None:
    session.get(f"http://127.0.0.1:{port}/charges?request={uuid.uuid4()}", timeout=30).raise_for_status()


@task(queue="mail")
async def send(_ctx: Context, _text: str) -> None:
    pass
