"""`enqueue` inside transactions, without the option `on_commit`."""

import asyncio
import multiprocessing
import threading
from contextlib import closing, contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from unittest import mock, skipUnless
from uuid import uuid4

from asgiref.sync import ThreadSensitiveContext, async_to_sync, sync_to_async
from django.contrib.auth.models import Group
from django.core.exceptions import ImproperlyConfigured
from django.db import DatabaseError, IntegrityError, connection, connections, transaction
from django.tasks.exceptions import TaskResultDoesNotExist
from django.test import TestCase, TransactionTestCase

import leaseforge
from leaseforge import AsyncClient, BadInput, IdempotencyConflict, JobNotFound, StoreUnavailable, Worker
from leaseforge.celery import Celery
from leaseforge.celery.exceptions import NotSupported
from leaseforge.celery.signals import after_task_publish
from leaseforge.client.default import redirect_to
from leaseforge.core.transitions.enqueue.calls import enqueue_with_times
from leaseforge.django.aliases import check_options
from leaseforge.django.table import DjangoTable
from leaseforge.model.errors import ReplicasUnavailable, StoreAccessDenied, StoreFull
from leaseforge.store.call import Pause
from leaseforge.testing import run_task
from leaseforge.transactions.sender import Sender, Target
from shop import tasks
from shop.checks import URL, count_stored, enqueue_in_every_way, options

celery_task = Celery("shop").task(name="celery_task")(lambda number=0: None)


@leaseforge.task
def note(number: int) -> int:
    return number


@contextmanager
def rolled_back(using=None):
    with suppress(ZeroDivisionError), transaction.atomic(using):
        yield
        raise ZeroDivisionError


def fail():
    raise LookupError("in a hook")


class Cases:
    """What holds in a TestCase too."""

    def setUp(self):
        self.enterContext(redirect_to(URL))
        self.enterContext(options(url=URL))
        self.redis = leaseforge.default_client()
        self.note = note.using(queue=f"notes-{uuid4().hex}")

    def run_notes(self):
        """Returns the numbers of the stored jobs in the order in which they run."""
        numbers = []
        record = leaseforge.task(name="note", queue=self.note.job(0).queue)(lambda number: numbers.append(number))
        Worker([record], concurrency=1).run_until_idle()
        return numbers

    def test_jobs_are_stored_at_once_outside_a_block(self):
        assert count_stored(enqueue_in_every_way()) == 4

    def test_jobs_wait_for_the_outermost_block(self):
        with transaction.atomic():
            with transaction.atomic():
                jobs = enqueue_in_every_way()
            assert count_stored(jobs) == 0

        assert count_stored(jobs) == 4
        assert jobs[0] == tasks.django_def.get_result(jobs[0].id)

    def test_rollback_drops_and_logs_each_job(self):
        with self.assertLogs("leaseforge", "WARNING") as logs, rolled_back():
            jobs = enqueue_in_every_way()

        assert count_stored(jobs) == 0
        assert sorted(line.split()[1] for line in logs.output) == sorted(job.id for job in jobs)

    def test_rollback_of_a_savepoint_drops_its_jobs_and_frees_their_keys(self):
        with self.assertLogs("leaseforge"), transaction.atomic():
            self.note.enqueue(1)
            with rolled_back():
                self.note.using(unique="only").enqueue(2)
            assert self.note.using(unique="only").enqueue(3).created

        assert self.run_notes() == [1, 3]

    def test_job_shares_the_fate_of_its_rows_after_a_caught_database_error(self):
        with suppress(DatabaseError), transaction.atomic():
            Group.objects.create(name="staff")
            job = self.note.enqueue(1)
            with suppress(DatabaseError):  # Postgres now rolls back, and SQLite commits
                list(Group.objects.raw("SELECT id FROM missing"))

        assert count_stored([job]) == Group.objects.count() == (connection.vendor == "sqlite")

    def test_database_error_of_an_eager_job_leaves_the_connection_usable(self):
        Group.objects.create(name="staff")
        self.enterContext(mock.patch("leaseforge.client.eager_mode.mode", "raise"))
        self.enterContext(mock.patch("leaseforge.client.url.test_url", None))

        @leaseforge.task(name="create", max_attempts=1)
        @transaction.atomic
        def create() -> None:
            Group.objects.create(name="staff")

        with self.assertLogs("leaseforge"), self.assertRaises(IntegrityError), transaction.atomic():
            create.enqueue()

        assert Group.objects.count() == 1

    def test_client_and_celery_store_at_once(self):
        with rolled_back():
            jobs = [self.redis.enqueue(self.note.job(1)), celery_task.delay()]

        assert count_stored(jobs) == 2

    def test_option_false_stores_at_once(self):
        with options(url=URL, on_commit=False), rolled_back():
            jobs = enqueue_in_every_way()

        assert count_stored(jobs) == 4

    def test_outage_and_conflict_roll_the_rows_back(self):
        self.note.using(idempotency_key="once").enqueue(1)

        with self.assertRaises(IdempotencyConflict), transaction.atomic():
            Group.objects.create(name="staff")
            self.note.using(idempotency_key="once").enqueue(2)
        for enqueue in (tasks.own_def.enqueue, tasks.django_def.enqueue):
            outage = mock.patch("leaseforge.store.sync_store.SyncStore.run", side_effect=StoreUnavailable("down"))
            with self.assertRaises(StoreUnavailable), outage, transaction.atomic():
                Group.objects.create(name="staff")
                enqueue()

        assert not Group.objects.exists()

    def test_duplicate_has_the_id_of_the_first_job(self):
        for first_is_stored in (True, False):
            for name in ("unique", "idempotency_key", "id"):
                call = partial(self.note.using(**{name: str(uuid4())}).enqueue, 1)
                stored = call() if first_is_stored else None
                with transaction.atomic():
                    first, second = stored or call(), call()
                    assert (second.id, second.created) == (first.id, False), name

                assert (second.id, count_stored([first])) == (first.id, 1)
        assert self.run_notes() == [1] * 6

    def test_conflict_inside_one_transaction_is_raised_before_the_commit(self):
        with transaction.atomic():
            self.note.using(idempotency_key="once").enqueue(1)
            with self.assertRaises(IdempotencyConflict):
                self.note.using(idempotency_key="once").enqueue(2)

        assert self.run_notes() == [1]

    def test_last_request_of_a_debounced_job_wins(self):
        with transaction.atomic():
            jobs = [self.note.using(unique="only", debounce=60).enqueue(number) for number in (1, 2)]
            assert jobs[0].id == jobs[1].id

        assert self.redis.job(jobs[1]).payload == b'{"number":2}'

    def test_concurrent_duplicate_learns_its_id_at_the_commit(self):
        with transaction.atomic():
            job = self.note.using(unique="only").enqueue(1)
            other = self.redis.enqueue(self.note.using(unique="only").job(2))

        assert (job.id, job.created) == (other.id, False)

    def test_duplicate_of_a_job_that_ends_before_the_commit_runs(self):
        self.note.using(unique="only").enqueue(1)
        with transaction.atomic():
            job = self.note.using(unique="only").enqueue(2)
            assert self.run_notes() == [1]

        assert (job.created, self.run_notes()) == (True, [2])

    def test_ordered_job_cannot_overtake_one_that_waits(self):
        ordered = self.note.using(key="ada", ordered=True)

        async def enqueue_async(job):
            async with AsyncClient() as client:
                await client.enqueue(job)

        with transaction.atomic():
            ordered.enqueue(1)
            for store in (self.redis.enqueue, lambda job: self.redis.enqueue_many([job]), async_to_sync(enqueue_async)):
                with self.assertRaisesMessage(BadInput, "waits for the commit"):
                    store(ordered.job(0))
            self.redis.enqueue(ordered.using(key="bob").job(7))
        self.redis.enqueue_many([ordered.job(2), ordered.job(3)])

        assert [number for number in self.run_notes() if number != 7] == [1, 2, 3]

    def test_reading_a_job_before_the_commit_says_why_it_is_missing(self):
        with transaction.atomic():
            job = self.note.enqueue(1)
            for read in (self.redis.job, self.redis.cancel, lambda job: self.redis.signal(job, "paid")):
                with self.assertRaisesMessage(JobNotFound, "stored when its transaction commits"):
                    read(job)
            with self.assertRaises(TaskResultDoesNotExist) as raised:
                tasks.django_def.enqueue().refresh()
            assert "stored when its transaction commits" in str(raised.exception.__cause__)

    def test_result_stores_its_job_once_and_after_those_of_its_key(self):
        ordered = self.note.using(key="ada", ordered=True)
        with Worker([note], queues=self.note.job(0).queue), transaction.atomic():
            other, first, second, third = self.note.enqueue(0), *map(ordered.enqueue, (1, 2, 3))

            assert second.result(timeout=30) == 2
            assert (self.redis.job(first).state, count_stored([other, third])) == ("completed", 0)
            assert async_to_sync(third.aresult)(timeout=30) == 3
            self.redis.delete(second, erase=True)

        assert count_stored([second]) == 0

    def test_result_does_not_store_a_dropped_job(self):
        with self.assertLogs("leaseforge"), rolled_back():
            job = self.note.enqueue(1)

        with self.assertRaises(JobNotFound):
            job.result(timeout=30)

    def test_eager_job_runs_after_the_block_with_the_variables_of_its_call(self):
        tenant, seen = ContextVar("tenant"), []
        read = leaseforge.task(name="read")(lambda: seen.append((tenant.get(), Group.objects.count())))
        eager = mock.patch.multiple("leaseforge.client.eager_mode", mode=True, copies_variables=True)

        with eager, mock.patch("leaseforge.client.url.test_url", None), transaction.atomic():
            tenant.set("acme")
            read.enqueue()
            tenant.set("other")
            Group.objects.create(name="staff")

        assert seen == [("acme", 1)]


class InsideATestCase(Cases, TestCase):
    def test_jobs_are_not_among_the_captured_callbacks(self):
        with self.captureOnCommitCallbacks(execute=True) as callbacks, transaction.atomic():
            self.note.enqueue(1)
            transaction.on_commit(partial(self.note.enqueue, 2))

        assert (len(callbacks), self.run_notes()) == (1, [1, 2])

    def test_block_without_a_savepoint_does_not_keep_a_job_for_ever(self):
        with transaction.atomic(savepoint=False):
            job = self.note.enqueue(1)

        assert count_stored([job]) == 1

    def test_test_may_replace_on_commit_to_run_hooks_at_once(self):
        with options(url=URL, on_commit=True), mock.patch("django.db.transaction.on_commit", lambda hook: hook()):
            assert count_stored(enqueue_in_every_way()) == 4

    def test_option_true_waits_for_the_capture(self):
        with options(url=URL, on_commit=True), self.captureOnCommitCallbacks(execute=True):
            with transaction.atomic():
                jobs = [*enqueue_in_every_way(), celery_task.delay()]
            assert count_stored(jobs) == 0

        assert count_stored(jobs) == 5


class WithCommits(Cases, TransactionTestCase):
    available_apps = ("django.contrib.auth", "django.contrib.contenttypes", "shop")
    databases = "__all__"

    def test_jobs_keep_their_place_among_the_hooks(self):
        ordered = self.note.using(key="ada", ordered=True)
        with transaction.atomic():
            transaction.on_commit(partial(ordered.enqueue, 1))
            ordered.enqueue(2)
            transaction.on_commit(partial(ordered.enqueue, 3))
            ordered.enqueue(4)

        assert self.run_notes() == [1, 2, 3, 4]

    def test_long_transaction_relays_left_rows_only_after_its_hooks(self):
        left = self.commit_in_outage()
        ordered = self.note.using(key="ada", ordered=True)

        with mock.patch("leaseforge.transactions.sender.RELAY_EVERY_S", 0), transaction.atomic():
            ordered.enqueue(2)
            transaction.on_commit(transaction.atomic(partial(self.note.enqueue, 3)))
            transaction.on_commit(partial(ordered.enqueue, 4))
            ordered.enqueue(5)

        assert count_stored([left]) == 1
        assert [number for number in self.run_notes() if number not in (1, 3)] == [2, 4, 5]

    def relay(self):
        """Does what a worker does after five seconds."""
        with mock.patch("leaseforge.transactions.sender.RELAY_EVERY_S", 0):
            target = Target(str(self.redis.store.address), self.redis.store.run)
            assert Sender(DjangoTable(connection), target, is_worker=True).relay() is None
        assert not DjangoTable(connection).read_page(0)

    def test_jobs_are_stored_although_an_earlier_hook_raises(self):
        ordered, hooks = self.note.using(key="ada", ordered=True), []
        with self.assertRaisesMessage(LookupError, "in a hook"), transaction.atomic():
            transaction.on_commit(fail)
            jobs = enqueue_in_every_way()
            transaction.on_commit(partial(hooks.append, "ran"))
            ordered.enqueue(1)
        ordered.enqueue(2)

        assert (count_stored(jobs), self.run_notes(), hooks) == (4, [1, 2], [])
        assert not DjangoTable(connection).read_page(0)

    def test_job_leaves_the_programs_wrapper_of_the_hooks_in_place(self):
        name = "run_and_clear_commit_hooks"
        wrapper = self.enterContext(mock.patch.object(connections["default"], name, wraps=getattr(connection, name)))

        job = transaction.atomic(self.note.enqueue)(1)

        assert (wrapper.call_count, count_stored([job])) == (1, 1)

    def test_job_leaves_no_row_if_a_test_has_replaced_on_commit(self):
        with mock.patch("django.db.transaction.on_commit"), transaction.atomic():
            self.note.enqueue(1)

        assert not DjangoTable(connection).read_page(0)

    def test_job_is_not_stored_after_its_row_has_raised(self):
        with mock.patch.object(DjangoTable, "write", side_effect=DatabaseError), transaction.atomic():
            self.assertRaises(DatabaseError, self.note.enqueue, 1)

        assert self.run_notes() == []

    def test_job_without_a_row_is_stored_although_an_earlier_hook_raises(self):
        refusal = mock.patch.object(DjangoTable, "write", return_value=False)
        with self.assertRaisesMessage(LookupError, "in a hook"), refusal, transaction.atomic():
            transaction.on_commit(fail)
            job = self.note.enqueue(1)

        assert count_stored([job]) == 1

    def test_refusal_at_the_commit_is_raised_after_all_jobs_and_hooks(self):
        hooks = []
        with self.assertRaises(IdempotencyConflict) as raised, self.assertLogs("leaseforge"), transaction.atomic():
            self.note.using(idempotency_key="once").enqueue(1)
            self.note.enqueue(2)
            transaction.on_commit(partial(hooks.append, "ran"))
            self.note.enqueue(3)
            self.redis.enqueue(self.note.using(idempotency_key="once").job(0))

        assert (self.run_notes(), hooks) == ([0, 2, 3], ["ran"])
        assert "transaction is committed" in raised.exception.__notes__[0]

    def test_rollback_to_a_savepoint_by_its_id_drops_the_job(self):
        with self.assertLogs("leaseforge") as logs, transaction.atomic():
            savepoint = transaction.savepoint_create()
            dropped = self.note.enqueue(1)
            transaction.savepoint_rollback(savepoint)
            self.note.enqueue(2)

        assert self.run_notes() == [2]
        assert f"job {dropped.id} of type note is dropped: its transaction was rolled back" in logs.output[0]

    def test_first_job_creates_the_table_also_after_a_rollback(self):
        for rolls_back in (True, False):
            connection.cursor().execute("DROP TABLE IF EXISTS leaseforge_pending_jobs")
            with self.assertLogs("leaseforge", "WARNING") as logs, transaction.atomic():
                savepoint = transaction.savepoint_create()
                self.note.enqueue(0)
                transaction.savepoint_rollback(savepoint)
                if not rolls_back:
                    self.note.enqueue(1)

            assert [record.levelname for record in logs.records] == ["WARNING"]
        assert self.run_notes() == [1]
        assert "leaseforge_pending_jobs" in connection.introspection.table_names()

    def test_commit_leaves_no_row_and_adds_no_counted_query(self):
        with self.assertNumQueries(len(["BEGIN", "COMMIT"])), transaction.atomic():
            jobs = enqueue_in_every_way()

        assert (count_stored(jobs), DjangoTable(connection).read_page(0)) == (4, [])

    def test_step_that_waits_for_its_job_may_stay_inside_a_transaction(self):
        @leaseforge.task(name="workflow")
        @transaction.atomic
        def workflow() -> int:
            return leaseforge.Steps().run("ask", lambda: self.note.enqueue(7).result(timeout=30))

        with Worker([note], queues=self.note.job(0).queue):
            assert run_task(workflow).raise_if_failed().result == 7
        assert not DjangoTable(connection).read_page(0)

    @skipUnless(connection.vendor == "postgresql", "needs read-only transactions")
    def test_read_only_transaction_stores_its_jobs_unless_it_fails(self):
        with self.assertLogs("leaseforge", "ERROR") as logs:
            for number in range(3):
                with transaction.atomic(), connection.cursor() as cursor:
                    cursor.execute("SET TRANSACTION READ ONLY")
                    self.note.enqueue(number)
                    with suppress(DatabaseError):
                        cursor.execute("SELECT 1 / %s", [number])

        assert (self.run_notes(), len(logs.output)) == ([1, 2], 1)

    def test_celery_call_on_commit_has_a_row_and_is_announced_after_the_commit(self):
        announced = []
        after_task_publish.connect(receiver := lambda headers, **_: announced.append(headers["id"]))
        self.addCleanup(after_task_publish.disconnect, receiver)
        with self.assertLogs("leaseforge"), rolled_back():
            celery_task.delay_on_commit(0)
        with options(url=URL, on_commit=False), self.assertLogs("leaseforge"), transaction.atomic():
            celery_task.delay_on_commit(1)
            celery_task.apply_async_on_commit([2], countdown=60)
            self.fail_next_calls(StoreUnavailable("down"))
            assert not announced
        self.relay()

        assert [self.redis.job(each).state for each in announced] == ["ready", "scheduled"]

    def test_mock_of_celerys_delay_is_called_at_the_commit(self):
        with mock.patch.object(celery_task, "delay") as delay:
            with transaction.atomic():
                celery_task.delay_on_commit(1)
                delay.assert_not_called()
            delay.assert_called_once_with(1)

    def fail_next_calls(self, *errors):
        run, errors = self.redis.store.run, list(errors)

        def run_or_fail(work):
            if errors:
                raise errors.pop()
            return run(work)

        self.enterContext(mock.patch.object(self.redis.store, "run", run_or_fail))

    def commit_in_thread(self, enqueue):
        def commit():
            with closing(connection), transaction.atomic():
                enqueue()

        (thread := threading.Thread(target=commit)).start()
        thread.join()

    def enqueue_in_other_transaction(self, task, *, rolls_back=False):
        """Returns the id that another request has read before the end of its transaction."""

        def request():
            with closing(connection), rolled_back() if rolls_back else transaction.atomic():
                ids.append(task.enqueue(1).id)

        ids = []
        (thread := threading.Thread(target=request)).start()
        thread.join()
        return ids[0]

    def test_concurrent_duplicates_read_the_id_that_is_stored(self):
        for job_options in ({"idempotency_key": "once"}, {"unique": "only"}, {"unique": "last", "debounce": 60}):
            task = self.note.using(**job_options)
            with transaction.atomic():
                job = task.enqueue(1)
                first_id, second_id = job.id, self.enqueue_in_other_transaction(task)

            assert first_id == second_id == job.id == self.redis.job(first_id).id, job_options
            assert not job.created
        assert self.run_notes() == [1, 1]

    def test_concurrent_duplicates_of_a_django_task_read_the_id_that_is_stored(self):
        with transaction.atomic():
            first_id = tasks.django_unique.enqueue(1).id
            second_id = self.enqueue_in_other_transaction(tasks.django_unique)

        assert first_id == second_id == tasks.django_unique.get_result(first_id).id

    def test_duplicate_of_a_request_that_rolls_back_keeps_its_id(self):
        task = self.note.using(idempotency_key="once")
        with self.assertLogs("leaseforge"):
            self.enqueue_in_other_transaction(task, rolls_back=True)
        with transaction.atomic():
            job = task.enqueue(1)
            job_id = job.id

        assert (job.id, job.created, self.run_notes()) == (job_id, True, [1])

    def test_unique_job_runs_if_its_concurrent_duplicate_ends_before_the_commit(self):
        task = self.note.using(unique="only")
        with transaction.atomic():
            job = task.enqueue(2)
            other_id = self.enqueue_in_other_transaction(task)
            assert self.run_notes() == [1]

        assert (job.created, self.run_notes()) == (True, [2])
        assert job.id != other_id

    def test_unique_job_runs_although_a_savepoint_has_repeated_it_for_another_request(self):
        task = self.note.using(unique="only")
        with self.assertLogs("leaseforge"), transaction.atomic():
            task.enqueue(2)
            self.enqueue_in_other_transaction(task)
            assert self.run_notes() == [1]
            with rolled_back():
                repeated_id = task.enqueue(3).id
            assert self.enqueue_in_other_transaction(task) == repeated_id
            assert self.run_notes() == [1]

        assert self.run_notes() == [2]

    def test_id_of_a_removed_duplicate_is_not_used_again(self):
        task = self.note.using(unique="only")
        with transaction.atomic():
            job = task.enqueue(2)
            other_id = self.enqueue_in_other_transaction(task)
            self.redis.delete(other_id, erase=True)

        assert job.created
        assert job.id != other_id

    def test_shared_id_is_logged_explained_and_stored_without_its_reservation(self):
        task = self.note.using(unique="only")
        with self.assertLogs("leaseforge") as logs:
            ids = [self.enqueue_in_other_transaction(task, rolls_back=True) for _ in range(2)]
        with transaction.atomic():
            job = task.enqueue(1)
            with self.assertRaisesMessage(JobNotFound, "stored when its transaction commits"):
                self.redis.job(job)
            # The commit finds no reservation, as after a failover.
            self.enterContext(mock.patch("leaseforge.core.transitions.enqueue.calls.key_digest", return_value="lost"))

        assert [line.split()[1] for line in logs.output] == ids == [job.id, self.redis.job(job).id]

    def test_unique_job_is_stored_once_if_it_ends_before_its_lost_reply_is_repeated(self):
        task, numbers = self.note.using(unique="only"), []

        def lose_reply(jobs, _stored):
            yield from enqueue_with_times(jobs, {})
            numbers.extend(self.run_notes())
            raise StoreUnavailable("no reply")

        task.enqueue(0)
        with self.assertLogs("leaseforge"), transaction.atomic():
            assert self.run_notes() == [0]
            job_id = (job := task.enqueue(1)).id
            patch = mock.patch("leaseforge.transactions.sender.enqueue_with_times", lose_reply)
            patch.start()
        patch.stop()
        self.redis.delete(job, erase=True)
        self.relay()

        assert (job.id, numbers, self.run_notes()) == (job_id, [1], [])

    def test_later_commit_does_not_overtake_an_ordered_or_debounced_job(self):
        cases = [({"key": "ada", "ordered": True}, [1, 2]), ({"unique": "ada", "debounce": 60}, [2])]
        for job_options, expected in cases:
            task = self.note.using(**job_options)
            with transaction.atomic():
                transaction.on_commit(partial(self.commit_in_thread, partial(task.enqueue, 2)))
                first = task.enqueue(1)
            self.redis.run_now(first)

            assert (first.created, self.run_notes()) == (True, expected)

    def test_commit_in_a_hook_follows_its_outer_commit(self):
        ordered = self.note.using(key="ada", ordered=True)
        with transaction.atomic():
            transaction.on_commit(partial(self.commit_in_thread, partial(ordered.enqueue, 2)))
            transaction.on_commit(transaction.atomic(partial(ordered.enqueue, 3)))
            ordered.enqueue(1)

        assert self.run_notes() == [1, 2, 3]

    def test_commit_sends_the_jobs_of_its_key_that_an_outage_has_left(self):
        ordered = self.note.using(key="ada", ordered=True)
        with self.assertLogs("leaseforge"), transaction.atomic():
            ordered.enqueue(1)
            self.fail_next_calls(StoreUnavailable("down"))

        transaction.atomic(ordered.enqueue)(2)

        assert self.run_notes() == [1, 2]

    def test_error_of_redis_at_the_commit_is_logged_and_loses_no_job(self):
        for error in (StoreUnavailable, ReplicasUnavailable, StoreFull, StoreAccessDenied):
            with self.assertLogs("leaseforge", "WARNING") as logs, transaction.atomic():
                jobs = enqueue_in_every_way()
                self.fail_next_calls(error("no"))
            assert count_stored(jobs) < 4
            self.relay()

            assert count_stored(jobs) == 4
            assert "committed job(s) wait in the table leaseforge_pending_jobs" in logs.output[0]

    def commit_in_outage(self):
        with self.assertLogs("leaseforge"), transaction.atomic():
            job = self.note.enqueue(1)
            self.fail_next_calls(StoreUnavailable("down"))
        return job

    def test_wait_for_a_job_that_an_outage_has_left_lasts_until_it_is_sent(self):
        def relay_and_pause(seconds):
            self.relay()
            return Pause(seconds)

        waits = [
            (lambda job: job.result(), 1),
            (lambda job: self.redis.wait(job.id, timeout=30).state, "completed"),
            (lambda job: list(self.redis.stream(job, timeout=30))[-1].value, "completed"),
        ]
        with Worker([note], queues=self.note.job(0).queue):
            for wait, expected in waits:
                job = self.commit_in_outage()
                with mock.patch("leaseforge.client.results.Pause", relay_and_pause):
                    assert wait(job) == expected
                self.redis.delete(job, erase=True)
                with self.assertRaises(JobNotFound):
                    job.result(timeout=0)

    def test_wait_for_a_job_that_stays_in_the_table_ends(self):
        self.addCleanup(self.relay)
        with self.assertRaisesMessage(TimeoutError, "still waits in the table leaseforge_pending_jobs"):
            self.commit_in_outage().result(timeout=0)
        with mock.patch("leaseforge.transactions.pending_jobs.LATE_FOR_S", 0), self.assertRaises(JobNotFound):
            self.commit_in_outage().result()

    def test_outage_at_the_commit_does_not_time_out_once_for_each_hook(self):
        hooks, outage = [], mock.patch.object(self.redis.store, "run", side_effect=StoreUnavailable("down"))
        with self.assertLogs("leaseforge"), transaction.atomic():
            for number in range(5):
                self.note.enqueue(number)
                transaction.on_commit(partial(hooks.append, number))
            run = outage.start()
        outage.stop()
        self.relay()

        assert (run.call_count, hooks, self.run_notes()) == (1, [0, 1, 2, 3, 4], [0, 1, 2, 3, 4])

    def test_failed_commit_drops_the_jobs(self):
        with self.assertRaises(IntegrityError), self.assertLogs("leaseforge"), transaction.atomic():
            Group.permissions.through.objects.create(group_id=404, permission_id=404)  # checked at the commit
            jobs = enqueue_in_every_way()

        assert count_stored(jobs) == 0

    def test_commit_stores_the_jobs_of_a_queue_with_one_call(self):
        with transaction.atomic():
            jobs = [self.note.enqueue(number) for number in range(3)]
            run = self.enterContext(mock.patch.object(self.redis.store, "run", wraps=self.redis.store.run))

        assert (run.call_count, count_stored(jobs)) == (1, 3)

    def test_transaction_of_another_database_does_not_hold_jobs(self):
        with rolled_back("reports"):
            with transaction.atomic():
                jobs = enqueue_in_every_way()
            jobs += enqueue_in_every_way()

        assert count_stored(jobs) == 8

    def test_option_databases_lets_jobs_join_a_further_database(self):
        with options(url=URL, databases=["default", "reports"]):
            with self.assertLogs("leaseforge"), rolled_back("reports"):
                dropped = enqueue_in_every_way()
            with transaction.atomic("reports"):
                kept = enqueue_in_every_way()
                assert len(DjangoTable(connections["reports"]).read_page(0)) == 4
                assert count_stored(kept) == 0

        assert (count_stored(dropped), count_stored(kept)) == (0, 4)

    def test_option_databases_takes_only_a_list_of_known_names(self):
        for databases in ("default", ["missing"], None):
            with self.assertRaisesMessage(ImproperlyConfigured, "must be a list of keys of DATABASES"):
                check_options("default", {"databases": databases})

    def test_transaction_of_another_thread_does_not_hold_jobs(self):
        ordered = self.note.using(key="ada", ordered=True)
        with transaction.atomic():
            ordered.enqueue(2)
            (thread := threading.Thread(target=ordered.enqueue, args=[1])).start()
            thread.join()

        assert self.run_notes() == [1, 2]

    def test_forked_process_does_not_wait_for_the_transaction_of_its_parent(self):
        with transaction.atomic():
            self.note.enqueue(2)
            (child := multiprocessing.get_context("fork").Process(target=self.note.enqueue, args=[1])).start()
            child.join()

        assert self.run_notes() == [1, 2]

    def test_background_task_keeps_its_job_whenever_the_orms_thread_stops_waiting(self):
        async def start(turns):
            background = asyncio.create_task(self.note.aenqueue(turns))
            for _ in range(turns):
                await asyncio.sleep(0)
            return background

        def view(turns):
            with closing(connection), transaction.atomic():
                return async_to_sync(start)(turns)

        async def handle_request(turns):
            async with ThreadSensitiveContext():
                return await (await sync_to_async(view)(turns))

        assert count_stored([asyncio.run(handle_request(turns)) for turns in range(4)]) == 4

    def test_runtime_error_of_aenqueue_does_not_store_the_job_at_once(self):
        failure = mock.patch.object(self.redis.store, "run", side_effect=RuntimeError("broken"))

        with self.assertRaisesMessage(RuntimeError, "broken"), failure, transaction.atomic():
            async_to_sync(self.note.aenqueue)(1)

    def test_jobs_are_stored_at_once_without_autocommit(self):
        transaction.set_autocommit(False)
        self.addCleanup(transaction.set_autocommit, True)
        self.addCleanup(connection.rollback)

        with transaction.atomic():
            assert count_stored(enqueue_in_every_way()) == 4

    def test_own_event_loop_in_a_view_under_asgi_does_not_wait_for_its_thread(self):
        async def handle_request():
            async with ThreadSensitiveContext():
                return await sync_to_async(lambda: asyncio.run(self.note.aenqueue(1)))()

        for values in ({}, {"on_commit": True}):
            with options(url=URL, **values):
                assert count_stored([asyncio.run(handle_request()), async_to_sync(handle_request)()]) == 2

    def test_view_under_asgi_waits_although_the_servers_thread_has_run_blocking_code_before(self):
        def view():
            with closing(connection), rolled_back():
                return async_to_sync(self.note.aenqueue)(1)

        async def handle_request():
            async with ThreadSensitiveContext():
                return await sync_to_async(view)()

        async_to_sync(Group.objects.acount)()

        with self.assertLogs("leaseforge"):
            assert count_stored([asyncio.run(handle_request())]) == 0

    def test_option_true_refuses_a_second_celery_call_with_the_same_id(self):
        task_id = str(uuid4())
        with options(url=URL, on_commit=True), transaction.atomic():
            first = celery_task.apply_async([1], task_id=task_id)
            with self.assertRaises(NotSupported):
                celery_task.apply_async([2], task_id=task_id)

        assert count_stored([first]) == 1
