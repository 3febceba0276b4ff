"""`Continue` inside transactions, with and without a transaction of the test around them."""

from asgiref.sync import sync_to_async
from django.contrib.auth.models import Group
from django.db import connection, transaction
from django.test import TestCase, TransactionTestCase

from leaseforge import Continue, Retry, Steps, task
from leaseforge.testing import run_task


@transaction.atomic
def write_and_raise(error=Continue):
    Group.objects.create(name="staff")
    raise error


async def write_in_another_thread():
    await sync_to_async(write_and_raise)()


@transaction.atomic
def enqueue_on_commit():
    transaction.on_commit(list)
    raise Continue


def raise_after_the_commit():
    with transaction.atomic():
        Group.objects.create(name="staff")
        next_page = Continue()
    raise next_page


def warnings_of(body):
    return ["Raise it after the commit" in line for line in run_task(task(name="page")(body).job()).log]


class Cases:
    def test_continue_that_rolls_back_its_part_warns(self):
        def in_step():
            Steps().run("page", write_and_raise)

        for body in (lambda: write_and_raise(), in_step, write_in_another_thread, enqueue_on_commit):
            assert warnings_of(body) == [True], body
            assert not Group.objects.exists()

    def test_retry_and_continue_after_the_commit_do_not_warn(self):
        assert warnings_of(lambda: write_and_raise(Retry)) == warnings_of(raise_after_the_commit) == []
        assert Group.objects.count() == 1


class InsideATransaction(Cases, TestCase):
    def test_continue_adds_no_callback_to_those_that_a_test_captures(self):
        with self.captureOnCommitCallbacks() as callbacks:
            assert warnings_of(raise_after_the_commit) == []

        assert callbacks == []


class OutsideATransaction(Cases, TransactionTestCase):
    available_apps = ("django.contrib.auth", "django.contrib.contenttypes")

    def test_postgres_knows_that_a_transaction_has_only_read(self):
        @transaction.atomic
        def poll():
            if not Group.objects.exists():
                raise Continue(after=30)

        assert warnings_of(poll) == ([] if connection.vendor == "postgresql" else [True])
