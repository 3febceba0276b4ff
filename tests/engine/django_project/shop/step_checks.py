"""Steps and waits inside transactions, with and without a transaction of the test around them."""

from django.contrib.auth.models import Group
from django.db import connection, transaction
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
