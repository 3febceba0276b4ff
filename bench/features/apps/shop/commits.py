"""Commits a row and its jobs with Django."""

from functools import partial

from django.db import connection, models, transaction

from bench.features.apps.shop.producer import enqueue_of_django


class Order(models.Model):
    """The application's own row."""


with connection.schema_editor() as editor:
    editor.create_model(Order)


def _commit_with(jobs: int) -> None:
    with transaction.atomic():
        Order().save()
        for _ in range(jobs):
            enqueue_of_django()


def _commit_before(jobs: int) -> None:
    with transaction.atomic():
        Order().save()
    for _ in range(jobs):
        enqueue_of_django()


commit_with_1, commit_with_1000 = partial(_commit_with, 1), partial(_commit_with, 1000)
commit_before_1, commit_before_1000 = partial(_commit_before, 1), partial(_commit_before, 1000)
