"""Tests as a Django project writes them. Not named tests.py, because they need `manage.py test`."""

from contextvars import ContextVar

from asgiref.sync import async_to_sync
from django.conf import settings
from django.contrib.auth.models import Group
from django.db import transaction
from django.db.models.signals import post_migrate
from django.test import TestCase, TransactionTestCase, override_settings

import leaseforge
from leaseforge import Client, JobNotFound
from leaseforge.testing import run_task, run_task_async
from shop import tasks

URL = settings.TASKS["default"]["OPTIONS"]["url"]
# Each TransactionTestCase would create all permissions again.
post_migrate.disconnect(dispatch_uid="django.contrib.auth.management.create_permissions")


def options(**values):
    return override_settings(TASKS={"default": {"BACKEND": "leaseforge.django.Backend", "OPTIONS": values}})


class RunTask(TestCase):
    def test_task_sees_the_rows_of_the_test_and_leaves_its_transaction_open(self):
        Group.objects.create(name="staff")

        for task in (tasks.count_groups, tasks.count_groups_async):
            assert run_task(task).raise_if_failed().result == 1
        assert Group.objects.count() == 1

    async def test_the_same_in_an_async_test(self):
        await Group.objects.acreate(name="staff")

        for task in (tasks.count_groups, tasks.count_groups_async):
            assert (await run_task_async(task)).raise_if_failed().result == 1
        assert await Group.objects.acount() == 1


def enqueue_in_every_way():
    both = (tasks.django_def, tasks.own_def)
    return [task.enqueue() for task in both] + [async_to_sync(task.aenqueue)() for task in both]


def count_stored(jobs):
    count = 0
    with Client(URL) as client:
        for job in jobs:
            try:
                count += bool(client.job(job.id))
            except JobNotFound:
                continue
    return count


@options(url=URL, on_commit=True)
class OnCommit(TransactionTestCase):
    available_apps = ("leaseforge.django", "shop")

    def test_jobs_are_stored_by_the_commit(self):
        with transaction.atomic():
            jobs = enqueue_in_every_way()
            assert (count_stored(jobs), jobs[0].enqueued_at) == (0, None)

        assert count_stored(jobs) == 4
        assert jobs[0] == tasks.django_def.get_result(jobs[0].id)

    def test_rollback_of_a_savepoint_drops_only_its_jobs(self):
        with transaction.atomic():
            kept = enqueue_in_every_way()
            with transaction.atomic():
                dropped = enqueue_in_every_way()
                transaction.set_rollback(True)

        assert (count_stored(kept), count_stored(dropped)) == (4, 0)

    def test_rollback_drops_the_jobs(self):
        with transaction.atomic():
            jobs = enqueue_in_every_way()
            transaction.set_rollback(True)

        assert count_stored(jobs) == 0

    def test_jobs_are_stored_at_once_outside_a_transaction(self):
        assert count_stored(enqueue_in_every_way()) == 4


def eager(mode=True, **values):
    return options(eager=mode, **values)


@eager()
class Eager(TestCase):
    def test_task_sees_the_rows_of_the_test(self):
        Group.objects.create(name="staff")

        for task in (tasks.count_groups, tasks.count_groups_async):
            assert task.enqueue().result() == 1
        assert Group.objects.count() == 1

    async def test_the_same_in_an_async_test(self):
        await Group.objects.acreate(name="staff")

        for task in (tasks.count_groups, tasks.count_groups_async):
            assert (await task.aenqueue()).result() == 1

    def test_result_of_a_django_task_is_finished(self):
        done = tasks.django_def.enqueue()
        with self.assertLogs(level="ERROR"):
            failed = tasks.fail_here.enqueue()

        assert (done.return_value, tasks.django_def.get_result(done.id).return_value) == (1, 1)
        assert (failed.status, [error.exception_class for error in failed.errors]) == ("FAILED", [LookupError] * 2)

    def test_option_gives_a_task_the_variables_of_its_caller(self):
        gateway = ContextVar("gateway", default="real")
        read = leaseforge.task(name="read")(lambda: gateway.get())
        gateway.set("fake")

        with eager(eager_copies_variables=True):
            assert read.enqueue().result() == "fake"
        assert read.enqueue().result() == "real"

    @eager("raise", on_commit=True)
    def test_job_runs_at_the_commit(self):
        with self.captureOnCommitCallbacks() as callbacks:
            job = tasks.count_groups.enqueue()
            tasks.fail_here.enqueue()
            Group.objects.create(name="staff")

        callbacks[0]()
        assert job.result() == 1
        with self.assertRaisesMessage(LookupError, "here"):
            callbacks[1]()
