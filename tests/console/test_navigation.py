"""The sidebar and the links beside a title lead to all pages that a user may open, and to no other."""

import re

import pytest

from leaseforge_auth.access.permissions import Role
from leaseforge_console.web.layout import SIDEBAR
from tests.control.actions.limited import limit_root


def links_in(page, label):
    navigation = page.partition(f'aria-label="{label}"')[2].partition("</nav>")[0]
    return {path.rstrip("/") for path in re.findall(r'<a [^>]*href="([^"]+)"', navigation)}


@pytest.mark.parametrize(
    ("role", "queues"), [(Role.ADMIN, None), (Role.VIEWER, None), (Role.OPERATOR, None), (Role.OPERATOR, ["mail"])]
)
async def test_each_role_reaches_exactly_the_pages_that_it_may_open(visit, redis_url, role, queues):
    user = await visit(role)
    if queues:
        limit_root(redis_url, queues, role, username=role.value)
    paths = [f"/console{item.path}".rstrip("/") for item in SIDEBAR]
    pages = {path: await user.get(path) for path in paths}

    entries = links_in(pages["/console"].text, "Pages")
    reached = entries.union(*(links_in(pages[path].text, "Related pages") for path in entries))

    assert reached == {path for path, page in pages.items() if page.status_code == 200}
    assert len(entries) == 11
    assert pages["/console"].text.count("data-go=") == len(reached)
