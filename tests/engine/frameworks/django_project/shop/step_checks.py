"""Steps and waits inside transactions, with and without a transaction of the test around them."""

from contextlib import suppress
from uuid import uuid4

from django.contrib.auth.models import Group
from django.db import DatabaseError, connection, transaction
from django.test import TestCase, TransactionTestCase

from leaseforge import Steps, task
from leaseforge.testing import run_task
from shop import tasks
from shop.checks import count_stored, eager


def create(steps):
    steps.run("create", lambda: Group.objects.create(name="staff").pk)


def wait(steps):
    steps.sleep("pause", 60)


def atomic(*parts):
    return transaction.atomic(in_order(*parts))


def in_order(*parts):
    return lambda steps: [part(steps) for part in parts]


def step(*parts):
    return lambda steps: steps.run("save", in_order(*parts), None)


def write(_):
    Group.objects.create(name=uuid4().hex)


def fail(_):
    connection.cursor().execute("SELECT * FROM missing")


def catch(part):
    def call(steps):
        with suppress(DatabaseError):
            part(steps)

    return call


@transaction.atomic
def shared_atomic(steps, part):
    part(steps)


def run(body):
    @task
    def workflow() -> None:
        body(Steps())

    return run_task(workflow)


class Cases:
    def test_step_whose_writes_are_not_committed_is_not_stored(self):
        def insert(steps):
            sql = "WITH names AS (SELECT 'staff') INSERT INTO auth_group (name) SELECT * FROM names"
            steps.run("create", lambda: connection.cursor().execute(sql) and None)

        def add_hook(steps):
            steps.run("create", transaction.on_commit, list)

        def enqueue(steps):
            steps.run("create", lambda: tasks.own_def.enqueue().id)

        def enqueue_django_task(steps):
            steps.run("create", lambda: tasks.django_def.enqueue().id)

        def create_in_savepoint(steps):
            steps.run("create", atomic(lambda _: Group.objects.create().pk), None)

        for part in (create, insert, add_hook, enqueue, enqueue_django_task, create_in_savepoint):
            outcome = run(atomic(part))

            assert (outcome.reason, outcome.steps, Group.objects.count()) == ("bad_step", (), 0), part
            assert "step 'create' leaves writes or jobs in an open database transaction" in outcome.error.message

    def test_step_that_only_reads_may_stay_inside_a_transaction(self):
        def read(steps):
            steps.run("read", lambda: len(Group.objects.select_for_update().filter(name="; DELETE FROM x")))

        self.check(atomic(read, wait, lambda _: Group.objects.create()))

    def test_step_without_a_transaction_of_the_task_stays(self):
        self.check(in_order(create, wait))

    def test_transaction_without_a_step_may_wait(self):
        self.check(in_order(create, atomic(wait)))

    def test_step_may_have_its_own_transaction(self):
        self.check(in_order(lambda steps: steps.run("x", atomic(lambda _: Group.objects.create().pk), None), wait))

    def test_step_may_enqueue_in_its_own_transaction(self):
        jobs = []

        run(
            lambda steps: steps.run("x", atomic(lambda _: jobs.append(tasks.own_def.enqueue())), None)
        ).raise_if_failed()

        assert count_stored(jobs) == 1

    @eager()
    def test_step_that_waits_for_its_job_may_stay_inside_a_transaction(self):
        run(atomic(lambda steps: steps.run("ask", lambda: tasks.own_def.enqueue().result()))).raise_if_failed()

    def test_committed_step_stays_when_the_same_function_waits(self):
        def body(steps):
            shared_atomic(steps, lambda steps: steps.run("create", str))
            shared_atomic(steps, wait)

        run(body).raise_if_failed()

    def check(self, body):
        run(body).raise_if_failed()
        assert Group.objects.count() == 1


class InsideATransaction(Cases, TestCase):
    pass


class OutsideATransaction(Cases, TransactionTestCase):
    available_apps = ("django.contrib.auth", "django.contrib.contenttypes")

    def test_step_whose_commit_became_a_rollback_is_not_stored(self):
        outcome = run(step(atomic(write, catch(fail))))

        expected = ("bad_step", 0, 0) if connection.vendor == "postgresql" else (None, 1, 1)
        assert (outcome.reason, len(outcome.steps), Group.objects.count()) == expected

    def test_query_wrapper_that_a_step_installs_stays(self):
        def install(_):
            connection.execute_wrappers.append(print)

        def body(steps):
            step(install)(steps)
            return connection.execute_wrappers.pop()

        assert run_task(task(name="install")(lambda: body(Steps()) is print)).result

    def test_step_may_catch_an_error_that_loses_no_writes_at_a_commit(self):
        for parts in (
            [atomic(catch(fail))],
            [atomic(write), atomic(catch(fail))],
            [write, catch(fail)],
            [atomic(write, catch(atomic(fail)))],
            [catch(atomic(write, fail))],
            [atomic(write, catch(fail), lambda _: transaction.set_rollback(True))],
            [atomic(write, catch(fail)), atomic(write)],
        ):
            run(step(*parts)).raise_if_failed()
