"""The authenticated caller of a request."""

from dataclasses import dataclass, field
from typing import Literal

from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.queues import Queues, covers
from leaseforge_auth.errors import NotPermitted, QueueNotPermitted


@dataclass(frozen=True, slots=True)
class Identity:
    """The caller of one request, with the current roles of the account, not those at login.

    `kind` is the type of credential: a console session, an access token from a login, or an API token. It is
    "anonymous" for clients of a gRPC gateway that requires no token, and "cli" for commands that use Redis directly.
    For a service token, `username` is `service:` followed by the token's name. `csrf_token` is required in the forms
    of a session and empty for tokens. `token_id` and `token_name` are set for API tokens only, `time_zone` for sessions
    of users who chose one. `queues` limits all reads and changes. `lost_permissions` are those that a
    service token has lost with its creator. `generation` counts the accounts that have had this name.
    """

    username: str
    roles: tuple[Role, ...]
    permissions: frozenset[Permission]
    kind: Literal["session", "token", "api_token", "anonymous", "cli"]
    csrf_token: str = field(default="", repr=False)
    token_id: str = ""
    token_name: str = ""
    time_zone: str = ""
    queues: Queues = None
    lost_permissions: frozenset[Permission] = frozenset()
    generation: int = 1

    @property
    def creator(self) -> str:
        """The `created_by` of the caller's jobs. It has a suffix such as `#2` if a deleted account had this name."""
        return self.username if self.generation == 1 else f"{self.username}#{self.generation}"

    def can(self, permission: str, queue: str | None = None) -> bool:
        """Returns whether the caller has a permission, in `queue` if one is given."""
        return permission in self.permissions and (queue is None or self.has_queue(queue))

    def has_queue(self, queue: str) -> bool:
        """Returns whether the caller's permissions hold in this queue. `ALL_QUEUES` stands for all."""
        return covers(self.queues, queue)

    def explain_refusal(self, *accepted: Permission) -> NotPermitted:
        """Returns the error for a caller who has none of these permissions."""
        needed = " or ".join(accepted) or "a permission that no role has"
        if not self.lost_permissions.isdisjoint(accepted):
            needed += (
                ", which a service token has only while its creator is an active administrator who was not disabled "
                "or signed out everywhere since: create a new token"
            )
        return NotPermitted(needed)

    def require(self, permission: Permission, queue: str) -> None:
        """Raises NotPermitted unless the caller has a permission in this queue."""
        if not self.can(permission):
            raise NotPermitted(permission)
        self.require_queues(queue)

    def require_queues(self, *queues: str) -> None:
        """Raises QueueNotPermitted for the first queue outside the caller's limit."""
        if self.queues is not None:
            for queue in queues:
                if not self.has_queue(queue):
                    raise QueueNotPermitted(queue, self.queues)
