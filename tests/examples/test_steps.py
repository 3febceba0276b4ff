"""The example of a chord, and the programs in docs/guides/steps.md."""

from types import SimpleNamespace

from examples.word_count import count_words, most_common_words
from leaseforge import Client, Worker
from tests.support.docs import sources


def test_chord_example_merges_the_results_of_its_children_on_one_slot(redis_url):
    with Client(redis_url) as client:
        job = client.enqueue(most_common_words.job(["to be or", "not To be", "to"], top=2))
        Worker([count_words, most_common_words], redis_url=redis_url, concurrency=1).run_until_idle()

        assert client.result(job) == {"to": 3, "be": 2}


def test_guide_runs_as_printed(redis_url):
    order, signal, test = sources("guides/steps.md", "python")
    names = {}
    exec(order, names)
    exec(test, names)
    names["test_order_is_refunded_if_nobody_picks_it_up"]()
    worker = Worker([names["fulfil"]], redis_url=redis_url)

    with Client(redis_url) as client, worker:
        job = client.enqueue(names["fulfil"].job(7))
        worker.run_until_idle(skip_delays=True)
        assert client.job(job).waits_for == "signal"
        exec(signal, {"client": client, "event": SimpleNamespace(job_id=job.id)})
        worker.run_until_idle(skip_delays=True)

        assert client.result(job) == "shipped as DHL-1"
