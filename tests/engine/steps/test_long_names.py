"""Keys and names of steps that programs build from long or unprintable data."""

import pytest

from leaseforge import Steps, named_job, task
from leaseforge.model.steps import check_step_name
from leaseforge.model.task_options import apply_options
from leaseforge.tasks.by_name import describe_task
from leaseforge.testing import run_task

URL = "https://example.com/" + "я" * 300
TEXTS = [URL, URL + "?page=2", "a\nb", "a\tb", "a b", "\x00a", "\ud800", "k" * 128, "k" * 256, "k" * 257]


@task(key=lambda url: url, unique=lambda url: url)
def fetch(url: str) -> None: ...


@pytest.mark.parametrize(
    ("shorten", "max_bytes"),
    [
        (check_step_name, 128),
        (lambda text: named_job("work", key=text).key, 256),
        (lambda text: named_job("work", unique=text).unique_key, 256),
        (lambda text: named_job("work", idempotency_key=text).idempotency_key, 256),
    ],
)
def test_different_texts_get_different_names_and_valid_ones_stay(shorten, max_bytes):
    names = [shorten(text) for text in TEXTS]

    assert len(set(names)) == len(TEXTS)
    assert max(len(name.encode()) for name in names) == max_bytes
    assert [shorten(name) for name in names] == names
    assert {"a b", "k" * max_bytes} <= set(names)
    assert names[0].startswith("https://example.com/яяя")


def test_short_form_does_not_change_between_releases():
    assert check_step_name("a\nb") == "a b#7e18f737311b2dc3b2f269dd78396b03"


def test_job_by_name_gets_the_same_keys_as_a_job_of_the_task():
    own = fetch.job(URL)

    by_name = apply_options(named_job("fetch", {"url": URL}), describe_task(fetch), "default")

    assert (by_name.key, by_name.unique_key) == (own.key, own.unique_key)
    assert own.unique_key != fetch.job(URL + "2").unique_key


def test_steps_with_long_names_keep_their_results_across_a_wait():
    calls = []

    @task
    def crawl() -> list[str]:
        steps = Steps()
        pages = [steps.run(f"fetch {url}", lambda url: calls.append(url) or url[-1], url) for url in TEXTS[:3]]
        return [*pages, steps.wait_for(f"reply to {URL}", str)]

    assert run_task(crawl.job(), steps={f"reply to {URL}": "yes"}).result == ["я", "2", "b", "yes"]
    assert calls == TEXTS[:3]
