"""Saved views and stored errors of f5f4e919 keep their meaning. So do searches and commands."""

from urllib.parse import parse_qs, urlencode

import pytest

from leaseforge import Client, PermanentFailure, Retry
from leaseforge.core.transitions.settle.settlements import Outcome
from leaseforge.django.results import to_errors
from leaseforge.model.errors import JobFailed, JobNotFound
from leaseforge.model.query import parse_query, parse_stored_query
from leaseforge.tasks.isolation import TaskNotImportable
from leaseforge_auth import keys
from leaseforge_auth.accounts.saved_views import list_views_call
from tests.cli.conftest import api, api_process, config_home, run, use_token  # noqa: F401 - fixtures
from tests.support.live_queue import LiveQueue
from tests.support.steps import start


@pytest.fixture
def queue(redis_url):
    with LiveQueue(redis_url) as opened:
        yield opened


def test_single_quotes_around_one_word_of_an_error_are_part_of_the_text(queue, redis_url):
    for message in ("'order'", "the order service is down"):
        queue.settle(start(queue), Outcome.FAIL, max_attempts=1, error_kind="KeyError", error_message=message)

    with Client(redis_url) as client:
        counts = [
            client.count_jobs(f"state:dead {q}").total for q in ("error:'order'", "-error:'order'", "error:order")
        ]
        assert client.count_jobs("error:'order service'").total == 1

    assert counts == [1, 1, 2]


@pytest.mark.parametrize("search", ["timeout OR refused", "NOT found", "type:send state:dead"])
def test_a_saved_view_opens_with_the_meaning_that_it_had(queue, search):
    queue.raw.hset(keys.views_of("ada"), "a", f"1\njobs\nMine\n{urlencode({'q': search})}")

    [view] = queue.run(list_views_call("ada"))

    assert parse_query(parse_qs(view.query)["q"][0]) == parse_stored_query(search)


@pytest.mark.parametrize(
    ("stored_path", "exception"),
    [
        ("leaseforge.retry_policy.Retry", Retry),
        ("leaseforge.tasks.PermanentFailure", PermanentFailure),
        ("leaseforge.errors.JobNotFound", JobNotFound),
        ("leaseforge.isolation.TaskNotImportable", TaskNotImportable),
        ("leaseforge_worker.frames.BadFrame", JobFailed),
    ],
)
def test_django_finds_the_class_of_a_stored_error(queue, stored_path, exception):
    job, kind = start(queue), stored_path.rpartition(".")[2]
    queue.settle(job, Outcome.FAIL, error_kind=kind, error_message="x", traceback=f"Traceback:\n{stored_path}: x\n")

    assert [error.exception_class for error in to_errors(queue.job(job.id))] == [exception]


def test_a_token_that_may_only_write_sees_what_it_set_and_no_hidden_value(run, api, monkeypatch):  # noqa: F811
    run("enqueue", "echo", "--queue", "mail", "--key", "acme")
    run("queues", "limit", "mail", "--max-running", "3")
    use_token(api, monkeypatch, "queues:write", "schedules:write", "jobs:enqueue")

    limited = run("queues", "limit", "mail", "--rate", "5", "--burst", "off")
    as_json = run("queues", "limit", "mail", "--rate", "5", "--json").json()
    paused = run("queues", "pause", "mail", "--key", "acme")
    key_as_json = run("queues", "pause", "mail", "--key", "other", "--json").json()
    saved = run("schedules", "save", "daily", "digest", "--cron", "0 8 * * *")
    resumed = run("schedules", "resume", "daily")

    assert limited.out.split() == ["queue", "mail", "burst", "off", "rate_per_second", "5.0"]
    assert (as_json["limits"], "counts" in as_json) == ({"rate_per_second": 5}, False)
    assert key_as_json["paused_keys"] == [{"key": "other", "until": None}]
    assert (paused.out, paused.err) == ("the key acme of mail is paused\n", "")
    assert "At 08:00 every day (UTC)" in saved.out
    assert resumed.out.split() == ["schedule", "daily", "status", "not", "paused"]
