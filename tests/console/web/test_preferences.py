from collections.abc import Callable
from datetime import UTC, datetime, timedelta

import pytest

from leaseforge.core.queries.queues import get_queue
from leaseforge.core.transitions.enqueue.calls import enqueue_job
from leaseforge.model.validation import new_job
from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from tests.console.browsing import Visitor, hidden_fields, words
from tests.console.conftest import sign_in


async def test_time_zone_applies_to_all_sessions_of_one_user(
    operator: Visitor, viewer: Visitor, another: Callable[[], Visitor], store: Store
) -> None:
    job = new_job("echo", queue="mail")
    await store.run(enqueue_job(job))

    await operator.submit("/console/time-zone", time_zone="Asia/Tokyo")

    second = await sign_in(another(), store, Role.OPERATOR)
    pages = [await user.get(f"/console/jobs/{job.id}") for user in (operator, second, viewer)]
    assert [" JST" in page.text for page in pages] == [True, True, False]


@pytest.mark.parametrize("name", ["", "Mars/Base", "../../etc/passwd"])
async def test_unknown_time_zone_is_refused(viewer: Visitor, name: str) -> None:
    answer = await viewer.submit("/console/time-zone", time_zone=name)

    assert answer.status_code == 400
    assert "Time zone: UTC" in await viewer.text("/console/account")


@pytest.mark.parametrize(("cookie", "zone"), [("America/Los_Angeles", "America/Los_Angeles"), ("../x", "UTC")])
async def test_browser_zone_applies_until_the_user_chooses_one(operator: Visitor, cookie: str, zone: str) -> None:
    operator.client.cookies.set("leaseforge-zone", cookie, domain="127.0.0.1")
    assert f"Until {zone}, now" in await operator.text("/console/pause-schedules")

    await operator.submit("/console/time-zone", time_zone="UTC")

    assert "Until UTC, now" in await operator.text("/console/pause-schedules")


@pytest.mark.parametrize("change", ["cookie", "account"])
async def test_a_form_is_read_in_the_zone_in_which_it_was_shown(operator: Visitor, store: Store, change: str) -> None:
    await store.run(enqueue_job(new_job("echo", queue="mail")))
    path, until = "/console/queues/mail/pause", datetime.now(UTC).replace(second=0, microsecond=0) + timedelta(days=1)
    fields = hidden_fields((await operator.get(path)).text, path)
    if change == "cookie":
        operator.client.cookies.set("leaseforge-zone", "America/Los_Angeles", domain="127.0.0.1")
    else:
        await operator.submit("/console/time-zone", time_zone="America/Los_Angeles")

    refused = await operator.post(path, fields, until="2001-01-01T00:00")
    await operator.post(path, hidden_fields(refused.text, path), until=f"{until:%Y-%m-%dT%H:%M}")

    assert "Until UTC, now" in words(refused.text)
    assert (await store.run(get_queue("mail"))).paused_until == until
