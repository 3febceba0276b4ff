"""Search fields over HTTP."""

from leaseforge.core.catalog.search_fields import publish_search_fields
from leaseforge.store.async_store import Store
from tests.api.conftest import Client


async def test_jobs_get_the_fields_that_workers_published(client: Client, admin: dict[str, str], store: Store) -> None:
    await store.run(publish_search_fields({"charge": ["order"]}))
    request = {"type": "charge", "queue": "searchable", "payload": {"order": 4711}}

    job = (await client.post("/api/jobs", json=request, headers=admin)).json()
    await client.post("/api/jobs/bulk", json={"jobs": [request]}, headers=admin)

    assert job["search"] == ["order:4711"]
    composition = (await client.get("/api/queues/searchable/composition", headers=admin)).json()
    assert composition["tags"] == [{"value": "order:4711", "count": 2, "fraction": 1}]
    [field] = (await client.get("/api/jobs/search-fields", headers=admin)).json()["items"]
    assert (field["name"], field["type"]) == ("order", "charge")
