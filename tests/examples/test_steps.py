"""The example of a chord, and the programs in docs/guides/steps.md."""

import sys
from types import ModuleType

import pytest

from examples.word_count import count_words, most_common_words
from leaseforge import Client, JobFailed, Worker
from leaseforge.client.default import redirect_to
from tests.support.docs import sources


def test_chord_example_merges_the_results_of_its_children_on_one_slot(redis_url):
    with Client(redis_url) as client:
        job = client.enqueue(most_common_words.job(["to be or", "not To be", "to"], top=2))
        Worker([count_words, most_common_words], redis_url=redis_url, concurrency=1).run_until_idle()

        assert client.result(job) == {"to": 3, "be": 2}


@pytest.fixture
def guide(monkeypatch):
    """The names of the guide's program. Its first block is the module `orders`."""
    orders = ModuleType("orders")
    monkeypatch.setitem(sys.modules, "orders", orders)
    for source in sources("guides/steps.md", "python"):
        exec(source, vars(orders))
    return orders


def test_webhook_of_the_guide_continues_the_order(guide, redis_url):
    with redirect_to(redis_url), Client() as client, Worker([guide.fulfil]) as worker:
        guide.place_order(7)
        worker.run_until_idle(skip_delays=True)
        assert client.job(guide.job_ids[7]).waits_for == "signal"

        answers = [guide.parcel_picked_up(7, "DHL-1") for _ in range(2)]
        worker.run_until_idle(skip_delays=True)

        assert answers == ["ok", "ok"]
        assert client.result(guide.job_ids[7]) == "shipped as DHL-1"


def test_reminders_approval_and_children_of_the_guide(guide, redis_url):
    tasks = [guide.collect, guide.refund, guide.count_all, guide.count_words]

    with redirect_to(redis_url), Client() as client, Worker(tasks) as worker:
        refund, count = guide.refund.enqueue(7, 4900), guide.count_all.enqueue(["to be", "or not to be"])
        collect = guide.collect.enqueue(7)
        worker.run_until_idle()
        client.signal(collect.id, "paid", "pay-7")
        client.decide(refund.id, "review", approved=False, by="ada")

        assert (refund.result(timeout=30), count.result(timeout=30)) == ("rejected by ada", 6)
        assert collect.result(timeout=30) == "paid with pay-7"


def test_waits_of_the_guide_share_a_signal_or_have_their_own(guide, redis_url):
    with redirect_to(redis_url), Client() as client, Worker([guide.wrong_instalments, guide.instalments]):
        wrong, right = guide.wrong_instalments.enqueue(), guide.instalments.enqueue()
        client.signal(wrong, "paid", "pay-1")
        for number in (2, 1, 3):
            guide.instalment_paid(right.id, number, f"pay-{number}")

        assert wrong.result(timeout=30) == ["pay-1", "pay-1", "pay-1"]
        assert right.result(timeout=30) == ["pay-1", "pay-2", "pay-3"]


def test_webhook_of_the_guide_finds_the_job_by_its_invoice(guide, redis_url):
    with redirect_to(redis_url), Client() as client, Worker([guide.collect]):
        guide.send_invoice(7)
        guide.invoice_paid(7, "pay-7")

        assert client.result(guide.collection_id(7), timeout=30) == "paid with pay-7"


def test_wrong_signal_is_corrected_as_the_guide_says(guide, redis_url):
    with redirect_to(redis_url), Client() as client, Worker([guide.collect]):
        guide.send_invoice(7)
        guide.invoice_paid(7, {"id": "pay-7"})
        with pytest.raises(JobFailed, match="does not fit"):
            client.result(guide.collection_id(7), timeout=30)

        guide.correct_payment(7, "pay-7")

        assert client.result(guide.collection_id(7), timeout=30) == "paid with pay-7"


def test_trial_of_the_guide_sends_one_welcome_before_it_ends(guide, redis_url, capsys):
    with redirect_to(redis_url), Client() as client, Worker([guide.start_trial, guide.send_welcome]) as worker:
        trial = guide.start_trial.enqueue("ada")
        worker.run_until_idle()
        assert (client.job(trial).waits_for, capsys.readouterr().out.count("Welcome, ada")) == ("sleep", 1)

        worker.run_until_idle(skip_delays=True)

        assert (trial.result(timeout=30).tzinfo is not None, "Welcome" in capsys.readouterr().out) == (True, False)


def test_tests_of_the_guide_pass(guide):
    guide.test_order_is_shipped()
    guide.test_invoice_is_paid_after_one_reminder()
    guide.test_order_is_refunded_if_nobody_picks_it_up()
    guide.test_trial_ends()
