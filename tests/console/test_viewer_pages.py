"""Pages offer viewers nothing that the server would refuse them."""

import re
from collections.abc import Callable
from typing import Any

from leaseforge.store.async_store import Store
from leaseforge_auth.access.permissions import Role
from tests.api.test_routes import CONSOLE, Route
from tests.console.browsing import Visitor
from tests.console.furnished import furnish, read, walk

POSTS = [route for route in CONSOLE if route.method == "POST"]


def route_of(path: str) -> Route:
    """The route that answers a form. Of several, it is the one with the fewest parameters."""
    path = path.partition("?")[0]
    found = [route for route in POSTS if re.fullmatch(re.sub(r"\{[^}]+\}", "[^/]+", route.template), path)]
    return min(found, key=lambda route: route.template.count("{"))


async def test_a_viewer_finds_no_link_or_form_that_is_refused(visit: Callable[[Role], Any], store: Store) -> None:
    await furnish(store)
    viewer: Visitor = await visit(Role.VIEWER)

    pages = 0
    async for path, answer in walk(viewer):
        assert answer.status_code == 200, path
        _, forms = read(path, answer.text)
        refused = [form.action for form in forms if not route_of(form.action).is_open_to(Role.VIEWER)]
        assert not refused, path
        pages += 1
    assert pages > 15
