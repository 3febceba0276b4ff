"""Actions on API tokens."""

from collections.abc import Sequence

from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.tokens.api_tokens import ApiTokens, NewToken, TokenKind
from leaseforge_control.actions.context import ActionContext


async def create_token(
    context: ActionContext,
    api_tokens: ApiTokens,
    *,
    name: str,
    kind: TokenKind,
    roles: Sequence[Role],
    permissions: Sequence[Permission],
    ttl_s: int | None,
) -> NewToken:
    """Creates a token of the caller. Raises BadInput, NotPermitted, TokenNameTaken, TooManyTokens."""
    created = await api_tokens.create(
        context.identity, name=name, kind=kind, roles=roles, permissions=permissions, ttl_s=ttl_s
    )
    context.note(token=created.id, name=name, kind=kind, role=[*roles], permissions=sorted(permissions))
    return created
