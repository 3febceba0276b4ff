"""Pages of lists, and the cursors that lead from one page to the next."""

import base64
import binascii
import secrets
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated, Any
from urllib.parse import urlencode

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV
from litestar import Request
from litestar.params import QueryParameter
from msgspec import Struct

from leaseforge.model import limits
from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_auth.key_ring import derive

Limit = Annotated[int, QueryParameter(ge=1, le=limits.MAX_PAGE, description="Maximum number of items on a page.")]
Cursor = Annotated[str | None, QueryParameter(max_length=384, description="`next` of the previous page.")]
QueueFilter = Annotated[str | None, QueryParameter(description="Only this queue. Default: all queues.")]
DEFAULT_LIMIT = 50
PURPOSE = "leaseforge cursor"
_SALT_BYTES = 8
"""Random bytes in each cursor, so that a client cannot tell whether two positions are the same."""
_NOT_OURS = "is not a cursor of this list: use `next` of the previous page, with the same filters"


class PageResponse[T](Struct, frozen=True):
    """One page. `total` counts all items; `next` is the cursor of the next page, null on the last one."""

    items: list[T]
    total: int
    next: str | None


@dataclass(frozen=True, slots=True)
class PageRequest:
    """The requested page: `limit` items from `position` on. Most lists use an offset; None is the first page."""

    limit: int
    position: str | None
    cursors: Cursors
    list_name: str

    @property
    def offset(self) -> int:
        """Number of items before the page, for lists that use offsets."""
        return int(self.position or 0)

    def slice[T](self, items: Sequence[T]) -> Sequence[T]:
        """The page's items from a complete list."""
        return items[self.offset : self.offset + self.limit]

    def response[T](self, items: Sequence[T], total: int) -> PageResponse[T]:
        """The response with these items. There may be fewer than `limit` if some were deleted meanwhile."""
        following = self.offset + self.limit
        return PageResponse([*items], total, self.cursor_for(following) if following < total else None)

    def cursor_for(self, position: int | str) -> str:
        """The cursor of the page that starts at `position`."""
        return self.cursors.write(self.list_name, str(position))


class Cursors:
    """Creates and reads cursors. A cursor is encrypted and valid only for its list with the same filters.

    So clients can only go from page to page. They cannot read the position, which may name a job of another user.
    """

    def __init__(self, secrets_newest_first: Sequence[str]) -> None:
        self._ciphers = [AESSIV(derive(secret, PURPOSE)) for secret in secrets_newest_first]

    def write(self, list_name: str, position: str) -> str:
        """Creates the cursor for a position in a list."""
        return _encode(
            self._ciphers[0].encrypt(secrets.token_bytes(_SALT_BYTES) + position.encode(), [list_name.encode()])
        )

    def read(self, list_name: str, cursor: str) -> str:
        """Returns the position of a cursor. Raises BadInput if it belongs to another list or was changed."""
        for cipher in self._ciphers:
            with suppress(ValueError, InvalidTag):
                return cipher.decrypt(_decode(cursor), [list_name.encode()])[_SALT_BYTES:].decode()
        raise BadInput([FieldProblem("cursor", _NOT_OURS)])


def page_of(cursors: Cursors) -> Callable[..., Awaitable[PageRequest]]:
    """Builds the dependency `page` for routes that return lists."""

    async def page(request: Request[Any, Any, Any], limit: Limit = DEFAULT_LIMIT, cursor: Cursor = None) -> PageRequest:
        filters = sorted((name, value) for name, value in request.query_params.multi_items() if name not in _OURS)
        list_name = f"{request.scope['path'].rstrip('/')}?{urlencode(filters)}"
        return PageRequest(limit, cursors.read(list_name, cursor) if cursor else None, cursors, list_name)

    return page


_OURS = ("limit", "cursor")


def _encode(raw: bytes) -> str:
    return base64.urlsafe_b64encode(raw).rstrip(b"=").decode()


def _decode(text: str) -> bytes:
    try:
        padded = text + "=" * (-len(text) % 4)
        return base64.b64decode(padded.encode("ascii"), altchars=b"-_", validate=True)
    except (UnicodeError, binascii.Error) as error:
        raise ValueError(text) from error
