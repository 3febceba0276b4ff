"""Saved views: named list filters of a user. They are deleted with the account."""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from urllib.parse import parse_qsl, urlencode

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge.model.query import respell_stored_query
from leaseforge.model.states import ResultCode
from leaseforge.store.async_store import Store
from leaseforge.store.call import Arg, Call, read_result_code
from leaseforge_auth import keys
from leaseforge_auth.errors import UserNotFound, ViewNotFound
from leaseforge_auth.scripts import script_call

MAX_VIEWS_PER_ACCOUNT = 50
MAX_NAME = 60
MAX_QUERY = 2_000


@dataclass(frozen=True, slots=True)
class SavedView:
    """A named filter of one list. `query` is the query string of the URL."""

    id: str
    list: str
    name: str
    query: str


async def list_views(store: Store, username: str) -> tuple[SavedView, ...]:
    """Returns all views of an account, sorted by list and name."""
    return await store.run(list_views_call(username))


async def save_view(store: Store, username: str, *, list_name: str, name: str, query: str) -> SavedView:
    """Saves a view. Raises BadInput if the name is invalid or taken or the limit is reached, and UserNotFound."""
    name = checked_name(name)
    if len(query) > MAX_QUERY or not query.isprintable():
        raise BadInput([FieldProblem("query", f"must be at most {MAX_QUERY:,} printable characters")])
    view = SavedView(secrets.token_hex(8), list_name, name, query)
    match await store.run(save_view_call(username, view)):
        case ResultCode.NOT_FOUND:
            raise UserNotFound(username)
        case ResultCode.CONFLICT:
            raise _name_taken(name)
        case ResultCode.REFUSED:
            problem = f"cannot be saved, because you have {MAX_VIEWS_PER_ACCOUNT} views, the maximum: delete one first"
            raise BadInput([FieldProblem("name", problem)])
    return view


async def rename_view(store: Store, username: str, view_id: str, name: str) -> str:
    """Renames a view and returns its new name without surrounding spaces. Raises BadInput, ViewNotFound."""
    name = checked_name(name)
    match await store.run(rename_view_call(username, view_id, name)):
        case ResultCode.NOT_FOUND:
            raise ViewNotFound(view_id)
        case ResultCode.CONFLICT:
            raise _name_taken(name)
    return name


async def delete_view(store: Store, username: str, view_id: str) -> None:
    """Deletes a view. Raises ViewNotFound."""
    if await store.run(delete_view_call(username, view_id)) is ResultCode.NOT_FOUND:
        raise ViewNotFound(view_id)


def checked_name(name: str) -> str:
    """Returns the name without surrounding spaces. Raises BadInput if it is invalid."""
    name = name.strip()
    if not 1 <= len(name) <= MAX_NAME or not name.isprintable():
        raise BadInput([FieldProblem("name", f"must be 1 to {MAX_NAME} printable characters")])
    return name


def list_views_call(username: str) -> Call[tuple[SavedView, ...]]:
    """Reads the views of an account, sorted by list and name."""

    def read(raw: Sequence[bytes]) -> tuple[SavedView, ...]:
        rows = [[value.decode("utf-8", "replace") for value in raw[i : i + 4]] for i in range(0, len(raw), 4)]
        views = [SavedView(view_id, list_name, name, _respell(query)) for view_id, list_name, name, query in rows]
        return tuple(sorted(views, key=lambda view: (view.list, view.name.lower(), view.name)))

    return script_call("view_list", (), read, views=keys.views_of(username))


def save_view_call(username: str, view: SavedView) -> Call[ResultCode]:
    """Stores a view. Returns created, not_found (no account), conflict (name taken) or refused (limit reached)."""
    args: tuple[tuple[str, Arg], ...] = (
        ("id", view.id),
        ("list", view.list),
        ("name", view.name),
        ("query", view.query),
        ("limit", MAX_VIEWS_PER_ACCOUNT),
    )
    return script_call(
        "view_save", args, read_result_code, account=keys.account(username), views=keys.views_of(username)
    )


def rename_view_call(username: str, view_id: str, name: str) -> Call[ResultCode]:
    """Renames a view. Returns ok, not_found or conflict (name taken)."""
    args: tuple[tuple[str, Arg], ...] = (("id", view_id), ("name", name))
    return script_call("view_rename", args, read_result_code, views=keys.views_of(username))


def delete_view_call(username: str, view_id: str) -> Call[ResultCode]:
    """Deletes a view. Returns ok or not_found."""
    return script_call("view_delete", (("id", view_id),), read_result_code, views=keys.views_of(username))


def _respell(link_query: str) -> str:
    """A stored view can have a search that the search field refuses."""
    search = dict(parse_qsl(link_query)).get("q", "")
    respelled = respell_stored_query(search)
    return link_query if respelled == search else urlencode({"q": respelled})


def _name_taken(name: str) -> BadInput:
    return BadInput([FieldProblem("name", f"is taken: this list already has a view named {name}")])
