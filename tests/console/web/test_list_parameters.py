"""A list or an export never ignores a filter that it does not know."""

import pytest

PAGES = """
    audit audit/export delayed export export/jobs.csv export/jobs.jsonl failed incidents jobs jobs/history leases
    metrics/types.csv operations queues schedules tokens users workers workflows
"""


@pytest.mark.parametrize("page", PAGES.split())
async def test_unknown_parameter_is_refused_by_name(admin, page):
    known = await admin.get(f"/console/{page}")
    unknown = await admin.get(f"/console/{page}?status=dead")

    assert (known.status_code, unknown.status_code) == (200, 400)
    assert "Unknown parameter: “status”" in unknown.text


async def test_export_takes_its_filter_only_as_a_search(admin):
    assert (await admin.get("/console/export/jobs.csv?state=dead")).status_code == 400
    assert (await admin.get("/console/export/jobs.csv?q=state:dead")).status_code == 200


async def test_tracking_parameters_of_a_shared_link_are_ignored(admin):
    tracking = "utm_source=slack&utm_medium=chat&fbclid=a1&gclid=b2"

    for page in PAGES.split():
        assert (await admin.get(f"/console/{page}?{tracking}")).status_code == 200
    assert "Unknown parameter: “qeue”" in (await admin.get(f"/console/jobs?{tracking}&qeue=mail")).text
