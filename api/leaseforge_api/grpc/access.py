"""Authenticates gRPC callers and checks the permission of each method."""

from collections.abc import Iterable, Mapping

from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission
from leaseforge_auth.errors import NotAuthenticated, NotPermitted
from leaseforge_auth.tokens.access_tokens import AccessTokens
from leaseforge_auth.tokens.api_tokens import ApiTokens, identify_bearer
from leaseforge_control.actions import catalog

ANONYMOUS = "grpc"
"""Creator of jobs from clients without a token. With a client certificate, its common name follows after a colon."""
_AUTHENTICATION_REQUIRED = "token required: send an access token or API token as metadata `authorization: Bearer TOKEN`"
_ENQUEUE = catalog.JOB_ENQUEUE.permissions
_READ = (Permission.JOBS_READ, Permission.JOBS_READ_OWN)
PERMISSIONS: Mapping[str, tuple[Permission, ...]] = {
    "EnqueueTask": _ENQUEUE,
    "EnqueueTasks": _ENQUEUE,
    "EnqueueStream": _ENQUEUE,
    "GetJob": _READ,
    "WatchJob": _READ,
}
"""Callers need one of these. Other methods refuse everyone."""


class Access:
    """Identifies callers by the bearer token in the metadata `authorization`."""

    def __init__(self, tokens: AccessTokens, api_tokens: ApiTokens, *, requires_token: bool) -> None:
        self._tokens = tokens
        self._api_tokens = api_tokens
        self._requires_token = requires_token

    async def identify(self, method: str, authorization: str | None) -> Identity:
        """Returns the caller. Raises NotAuthenticated, NotPermitted or StoreError."""
        if authorization is None:
            if self._requires_token:
                raise NotAuthenticated(
                    f"{_AUTHENTICATION_REQUIRED}. With LEASEFORGE_GATEWAY_AUTH=off, clients can enqueue without one"
                )
            identity = Identity(ANONYMOUS, (), frozenset(_ENQUEUE), "anonymous")
        else:
            identity = await self._identify_token(authorization)
        accepted = PERMISSIONS.get(method, ())
        if not any(identity.can(permission) for permission in accepted):
            if identity.kind == "anonymous":
                raise NotAuthenticated(_AUTHENTICATION_REQUIRED)
            raise NotPermitted(" or ".join(accepted) or "a permission that no role has")
        return identity

    async def _identify_token(self, authorization: str) -> Identity:
        scheme, _, token = authorization.partition(" ")
        if scheme.lower() != "bearer":
            raise NotAuthenticated("invalid metadata: send `authorization: Bearer TOKEN`", had_credential=True)
        identity, _ = await identify_bearer(token.strip(), self._tokens, self._api_tokens)
        return identity


def with_certificate(identity: Identity, common_names: Iterable[bytes]) -> Identity:
    """Adds the common name of the client certificate to the name of a caller without a token."""
    name = next(iter(common_names), b"").decode("utf-8", "replace")
    if identity.kind != "anonymous" or not name:
        return identity
    return Identity(f"{ANONYMOUS}:{name}", identity.roles, identity.permissions, identity.kind)
