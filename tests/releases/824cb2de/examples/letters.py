"""A batch: run `leaseforge dev letters`, then `python letters.py`."""

from leaseforge import Client, JobRef, PermanentFailure, current_context, task


@task(queue="mail")
def send_letter(address: str) -> None:
    """Sends one letter. A letter that bounces is dead, and the batch goes on."""
    if "@" not in address:
        raise PermanentFailure(f"{address} is not an address")
    current_context().log(f"sent to {address}")


@task(queue="reports")
def report(campaign: str) -> str:
    """Runs when all letters have ended."""
    members = current_context().members
    if members is None:
        raise PermanentFailure("enqueue this task with client.batch(..., then=...)")
    return f"{campaign}: {members.completed} sent, {members.dead} bounced"


def start_campaign(client: Client, campaign: str, addresses: list[str]) -> JobRef[str]:
    """Enqueues the letters and the report. Calling it again within 24 hours enqueues no letter twice."""
    letters = (send_letter.job(address) for address in addresses)
    return client.batch(letters, then=report.using(idempotency_key=campaign).job(campaign))


if __name__ == "__main__":
    with Client() as client:
        batch = start_campaign(client, "spring", ["nobody", *(f"reader{n}@example.com" for n in range(9_999))])
        for job in client.watch(batch):
            print(job.state, job.members)
        print(client.result(batch))
