"""The authenticated caller of a request."""

from dataclasses import dataclass, field
from typing import Literal

from leaseforge_auth.access.permissions import Permission, Role


@dataclass(frozen=True, slots=True)
class Identity:
    """The caller of one request, with the current roles of the account, not those at login.

    `kind` is the type of credential: a console session, an access token from a login, or an API token. It is
    "anonymous" for clients of a gRPC gateway that requires no token. For a service token, `username` is `service:`
    followed by the token's name. `csrf_token` is required in the forms of a session and empty for tokens. `token_id`
    and `token_name` are set for API tokens only, `time_zone` for sessions of users who chose one.
    """

    username: str
    roles: tuple[Role, ...]
    permissions: frozenset[Permission]
    kind: Literal["session", "token", "api_token", "anonymous"]
    csrf_token: str = field(default="", repr=False)
    token_id: str = ""
    token_name: str = ""
    time_zone: str = ""

    def can(self, permission: str) -> bool:
        """Returns whether the caller has a permission. Templates pass its value: `can("queues:write")`."""
        return permission in self.permissions
