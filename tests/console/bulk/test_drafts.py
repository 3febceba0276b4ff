"""A confirmation that the user leaves without an answer is no open operation."""

from dataclasses import replace

from leaseforge.core.queries.jobs import get_job
from leaseforge.features.bulk.actions import count_open_operations, create_operation, get_operation, list_operations
from leaseforge.model import limits
from leaseforge_console.bulk import routes
from tests.api.support import kill_job
from tests.console.browsing import hidden_fields, words
from tests.console.bulk.test_operations_pages import _allow_a_slow_machine, prepare, wait_for  # noqa: F401
from tests.support.bulk_rounds import order


async def count_listed(store):
    return (await store.run(list_operations())).total, (await store.run(count_open_operations())).unfinished


async def test_draft_is_listed_only_once_it_runs(operator, store):
    await kill_job(store)
    path = await prepare(operator, action="delete")

    assert await count_listed(store) == (0, 0)
    assert "Not started" not in await operator.text("/console/operations")

    await operator.submit(f"{path}/run")

    await wait_for(store, path, "done")
    assert await count_listed(store) == (1, 0)


async def test_slow_count_is_listed(operator, store, monkeypatch):
    await kill_job(store)
    await operator.get("/console/failed")

    async def give_up(store, operation_id, state):
        return replace(await store.run(get_operation(operation_id)), state=state)

    monkeypatch.setattr(routes, "wait_for_operation", give_up)

    await operator.post("/console/operations", action="retry", q="state:dead", all="1")

    assert await count_listed(store) == (1, 1)


async def test_oldest_draft_gives_way_and_its_dialog_counts_again(operator, store):
    job_id = await kill_job(store)
    run = f"{await prepare(operator, action='delete')}/run"
    form = hidden_fields((await operator.get(run)).text, run)
    for number in range(limits.MAX_OPERATIONS_OF_ONE):
        assert (await prepare(operator, q=f"state:dead -tag:{number}")).startswith("/console/operations/")

    again = (await operator.post(run, form, reason="ticket 17")).headers["location"]

    dialog = (await operator.get(again)).text
    assert "Delete 1 dead job? Only this job." in words(dialog)
    assert "The earlier count has expired." in dialog
    assert 'value="ticket 17"' in dialog
    assert (await store.run(get_job(job_id))).state == "dead"
    await operator.submit(again)
    assert (await wait_for(store, again.partition("/run")[0], "done")).counts.done == 1


async def test_drafts_of_others_block_nobody(store):
    await kill_job(store)
    for number in range(limits.MAX_OPERATIONS_ALIVE):
        await store.run(
            create_operation(f"d{number:02}", order("retry", {"type": "t"}, created_by=f"u{number}"), is_draft=True)
        )

    await store.run(create_operation("new", order("retry", {"type": "t"})))

    operations = (await store.run(list_operations(with_drafts=True))).items
    assert [each.id for each in operations if each.state == "aborted"] == ["d00"]
