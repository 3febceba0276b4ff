"""`Continue` inside transactions, with and without a transaction of the test around them."""

from django.contrib.auth.models import Group
from django.db import transaction
from django.test import TestCase, TransactionTestCase

from leaseforge import Continue, task
from leaseforge.testing import EagerClient


@task
@transaction.atomic
def copy_groups(page: int, is_raised: bool) -> Continue | None:
    Group.objects.create(name=f"page {page}")
    if is_raised:
        raise Continue(payload={"page": page + 1, "is_raised": True})
    return Continue(payload={"page": page + 1, "is_raised": False}) if page < 3 else None


class Cases:
    def test_each_page_is_committed(self):
        EagerClient().enqueue(copy_groups.job(1, is_raised=False))

        assert Group.objects.count() == 3

    def test_job_stays_at_the_page_that_a_raised_continue_rolls_back(self):
        client = EagerClient()

        with self.assertLogs("leaseforge"):
            job = client.job(client.enqueue(copy_groups.job(1, is_raised=True)))

        assert (job.reason, job.parts, Group.objects.count()) == ("bad_continue", 0, 0)


class InsideATransaction(Cases, TestCase):
    pass


class OutsideATransaction(Cases, TransactionTestCase):
    available_apps = ("django.contrib.auth", "django.contrib.contenttypes")
