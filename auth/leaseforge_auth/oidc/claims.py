"""Reads the user and the roles from the claims of the provider."""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from leaseforge_auth.access.permissions import Role
from leaseforge_auth.access.queues import Queues
from leaseforge_auth.accounts.names import new_usernames
from leaseforge_auth.oidc.errors import SsoDenied
from leaseforge_auth.oidc.settings import OidcSettings, normalise_email


@dataclass(frozen=True, slots=True)
class Person:
    """A user of the provider, identified by issuer and subject. The other fields may change.

    `email` is '' if the provider sent none. `name` then names the account, and never grants a role.
    `has_unknown_groups` means that the provider sent a reference in place of the groups.
    """

    issuer: str
    subject: str
    email: str
    groups: frozenset[str]
    name: str = ""
    has_unknown_groups: bool = False

    @property
    def digest(self) -> str:
        """Key of the account that belongs to this user."""
        return digest_of(self.issuer, self.subject)

    @property
    def usernames(self) -> tuple[str, str]:
        """Username for a new account, and an alternative if it is taken."""
        return new_usernames(self.email or self.name, self.digest)


def digest_of(issuer: str, claim: object) -> str:
    """Hashes a subject or a session id together with its issuer. Returns '' for a missing claim."""
    return hashlib.sha256(f"{issuer}\0{claim}".encode()).hexdigest() if _text(claim) else ""


def needs_userinfo(claims: Mapping[str, Any], settings: OidcSettings) -> bool:
    """Returns whether the ID token lacks claims that the userinfo endpoint may have."""
    needs_email = not claims.get("email") or ("email_verified" not in claims and not settings.trust_email)
    return needs_email or (settings.has_groups and claim_at(claims, settings.groups_claim) is None)


def merge_userinfo(claims: Mapping[str, Any], userinfo: Mapping[str, Any], settings: OidcSettings) -> Mapping[str, Any]:
    """Adds missing claims from userinfo. Raises SsoDenied if its subject differs.

    `email_verified` is always taken from the same source as `email`.
    """
    if userinfo.get("sub") != claims["sub"]:
        raise SsoDenied("userinfo_subject", "the userinfo endpoint of the provider returned another user")
    merged = {**userinfo, **claims}
    if not claims.get("email"):
        merged |= {name: userinfo.get(name) for name in ("email", "email_verified")}
    elif "email_verified" not in claims and claims["email"] != userinfo.get("email"):
        merged.pop("email_verified", None)
    groups = claim_at(claims, settings.groups_claim)
    merged[settings.groups_claim] = claim_at(userinfo, settings.groups_claim) if groups is None else groups
    return merged


def read_person(claims: Mapping[str, Any], settings: OidcSettings) -> Person:
    """Reads the user from verified claims. Raises SsoDenied without a verified e-mail address or a username."""
    email, name = (_text(claims.get(claim)).strip() for claim in ("email", "preferred_username"))
    groups = groups_at(claims, settings.groups_claim)
    references = claims.get("_claim_names")
    has_unknown_groups = not groups and isinstance(references, dict) and settings.groups_claim in references
    # Entra ID sends no address for accounts without a mailbox.
    if not email and 0 < len(name) <= 254 and name.isprintable():
        return Person(settings.issuer, claims["sub"], "", groups, name, has_unknown_groups)
    if not email or "@" not in email or len(email) > 254 or not email.isprintable():
        raise SsoDenied("no_email", "the provider sent no valid e-mail address for your account")
    # Some providers send the flag as a string.
    if not settings.trust_email and claims.get("email_verified") not in (True, "true"):
        raise SsoDenied("email_not_verified", f"the provider has not verified your e-mail address {email}")
    return Person(settings.issuer, claims["sub"], email, groups, has_unknown_groups=has_unknown_groups)


def roles_for(person: Person, settings: OidcSettings) -> tuple[Role, ...]:
    """Returns the roles from the lists of e-mail addresses and groups, or else the default role."""
    if listed := _listed_roles(person, settings):
        return listed
    if queues_for(person, settings):
        return (Role.OPERATOR,)
    if person.has_unknown_groups and settings.queue_groups:  # the user may be in one of them
        return ()
    # Else users could avoid the check of their address by removing it.
    return settings.default_roles if person.email or settings.trust_email else ()


def queues_for(person: Person, settings: OidcSettings) -> Queues:
    """Returns the queues of all queue groups of a user. Administrators and listed operators have no limit."""
    queues = [queue for group, queues in settings.queue_groups if group in person.groups for queue in queues]
    return tuple(dict.fromkeys(queues)) if queues and not _listed_roles(person, settings) else None


def _listed_roles(person: Person, settings: OidcSettings) -> tuple[Role, ...]:
    email = normalise_email(person.email)
    found = []
    if email in settings.admin_emails or person.groups & set(settings.admin_groups):
        found.append(Role.ADMIN)
    if email in settings.operator_emails or person.groups & set(settings.operator_groups):
        found.append(Role.OPERATOR)
    return tuple(found)


def groups_at(claims: Mapping[str, Any], path: str) -> frozenset[str]:
    """Reads groups from a claim, which is a string or a list of strings."""
    found = claim_at(claims, path)
    if isinstance(found, str):
        return frozenset({found})
    if isinstance(found, list):
        return frozenset(group for group in found if isinstance(group, str))
    return frozenset()


def claim_at(claims: Mapping[str, Any], path: str) -> Any:
    """Returns a claim by name or by dotted path (`realm_access.roles`), or None."""
    if path in claims:
        return claims[path]
    found: Any = claims
    for name in path.split("."):
        if not isinstance(found, dict) or name not in found:
            return None
        found = found[name]
    return found


def _text(value: object) -> str:
    return value if isinstance(value, str) else ""
