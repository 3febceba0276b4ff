"""The form for a new API token, or for the replacement of one."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from leaseforge.model.errors import BadInput, FieldProblem
from leaseforge_auth.access.identity import Identity
from leaseforge_auth.access.permissions import Permission, Role, permissions_of
from leaseforge_auth.tokens.api_tokens import ApiToken, EndedToken, TokenKind
from leaseforge_console.users.views import PERMISSIONS, ROLES
from leaseforge_console.web.forms import FormData

_DAY_S = 86_400
_DEFAULT_LIFETIME = str(90 * _DAY_S)
_LIFETIMES = {str(days * _DAY_S): f"{days} days" for days in (7, 30, 90, 365)}


@dataclass(frozen=True, slots=True)
class TokenForm:
    """The entered values. The options are limited to the permissions of `creator`."""

    creator: Identity
    name: str = ""
    kind: TokenKind = TokenKind.PERSONAL
    roles: tuple[Role, ...] = ()
    permissions: tuple[Permission, ...] = ()
    lifetime: str = _DEFAULT_LIFETIME
    queues: str = ""
    errors: Mapping[str, str] = field(default_factory=dict)
    replaces: ApiToken | None = None
    ended: EndedToken | None = None
    """The last service token with this name."""
    is_same_program: bool = False

    def role_options(self) -> dict[Role, str]:
        """Roles with their descriptions."""
        return {role: text for role, text in ROLES.items() if permissions_of([role]) <= self.creator.permissions}

    def permission_options(self) -> dict[Permission, str]:
        """Permissions with their descriptions."""
        return {name: ": ".join(words) for name, words in PERMISSIONS.items() if self.creator.can(name)}

    def lifetime_options(self) -> dict[str, str]:
        """Lifetimes with their labels."""
        is_admin = self.creator.can(Permission.TOKENS_WRITE) and self.creator.can(Permission.USERS_WRITE)
        return _LIFETIMES | ({"never": "Never (service tokens only)"} if is_admin else {})

    def ttl_s(self) -> int | None:
        """The selected lifetime. Raises BadInput."""
        if self.lifetime == "never":
            return None
        if self.lifetime not in _LIFETIMES:
            raise BadInput([FieldProblem("expires_in_seconds", "choose a lifetime from the list")])
        return int(self.lifetime)


def replacement_form(creator: Identity, old: ApiToken) -> TokenForm:
    """Returns the form with the values of the token to replace."""
    ttl_s = old.ttl_s
    lifetime = (
        "never" if ttl_s is None else next((each for each in _LIFETIMES if int(each) >= ttl_s), _DEFAULT_LIFETIME)
    )
    permissions, queues = tuple(sorted(old.permissions)), ", ".join(old.queues or ())
    return TokenForm(creator, old.name, old.kind, old.roles, permissions, lifetime, queues, replaces=old)


def read_token_form(creator: Identity, form: FormData, old: ApiToken | None) -> TokenForm:
    """Reads the submitted form. Raises BadInput for unknown options."""
    name = old.name if old else form.text("name").strip()
    kind = old.kind if old else next(iter(form.choices("kind", TokenKind)), TokenKind.PERSONAL)
    roles = form.choices("role", Role)[:1]
    permissions = () if roles else form.choices("permissions", Permission)  # browsers also send hidden ticks
    return TokenForm(creator, name, kind, roles, permissions, form.text("lifetime"), form.text("queues"), replaces=old)
