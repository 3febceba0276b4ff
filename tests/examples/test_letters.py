"""The batch example."""

from examples.letters import report, send_letter, start_campaign
from leaseforge import Client, Worker


def test_the_report_counts_each_letter_once_although_one_bounces(redis_url: str) -> None:
    with Client(redis_url) as client:
        first, again = (start_campaign(client, "spring", ["ada@example.com", "nobody"]) for _ in range(2))

        Worker([send_letter, report], redis_url=redis_url).run_until_idle()

        assert (again.id, again.created) == (first.id, False)
        assert client.result(first, timeout=0) == "spring: 1 sent, 1 bounced"
