"""An attribute of a task's class belongs to the program, even if it has the name of one of our options."""

import pytest

from leaseforge.celery.unsupported import NotSupported
from tests.engine.celery.support import run_jobs


def define(app, attributes, name="book", **options):
    base = type("Base", (app.Task,), attributes)
    return app.task(name=name, base=base, shared=False, **options)(lambda account: account)


@pytest.mark.parametrize(
    "attributes",
    [
        {"ordered": True},
        {"ordered": True, "key": "created_at"},
        {"unique": lambda account: account},
        {"cost": 500},
        {"timeout": 30},
        {"isolate": True},
        {"max_attempts": 5},
        {"retry_delay": 5},
        {"retry_on": (OSError,)},
    ],
)
def test_class_attributes_are_no_options(app, client, attributes):
    book = define(app, attributes)

    result = book.delay("acme")
    run_jobs(app)

    assert result.get(timeout=0) == "acme"
    assert (client.job(result.id).key, client.job(result.id).cost) == (None, 1)


def test_decorator_takes_every_option_in_task_options(app, client):
    book = define(app, {"task_options": {"key": "base"}}, task_options={"cost": 5, "key": "acme", "unique": "one"})

    first, second = book.delay(1), book.delay(2)

    assert (client.job(first.id).key, client.job(first.id).cost, second.id) == ("acme", 5, first.id)


@pytest.mark.parametrize("options", [{"max_attempts": 5}, {"retry_on": OSError}, {"retry_delay": 5}])
def test_our_retry_options_are_refused_wherever_options_stand(app, client, options):
    tasks = [
        define(app, {}, "decorator", **options),
        define(app, {}, "dictionary", task_options=options),
        define(app, {"task_options": options}, "base"),
    ]

    for each in tasks:
        with pytest.raises(NotSupported, match="use max_retries"):
            each.delay("acme")
