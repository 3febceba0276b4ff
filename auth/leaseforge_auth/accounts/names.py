"""Usernames, and the rule that finds the accounts of one person.

A first single sign-on never takes over an account. If the name is taken, the new account gets a suffix. So one person
can have several accounts: after a move from passwords to single sign-on, or after a change of issuer or subject.
"""

import re

from leaseforge.store.async_store import Store
from leaseforge_auth.accounts.store import AccountInfo, find_username

USERNAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._@+-]{0,63}", re.ASCII)
USERNAME_RULE = "must be 1 to 64 characters from A-Z a-z 0-9 . _ @ + - and start with a letter or digit"

_NOT_IN_NAMES = re.compile(r"[^A-Za-z0-9._@+-]+", re.ASCII)
_NAME_CHARACTERS = 64
_SUFFIX_DIGITS = 12
_STEM_CHARACTERS = _NAME_CHARACTERS - _SUFFIX_DIGITS - 1
_WITH_SUFFIX = re.compile(rf"(.+)-[0-9a-f]{{{_SUFFIX_DIGITS}}}")


async def resolve_username(store: Store, username: str) -> str:
    """Returns the stored spelling of an e-mail address. Other names match exactly: Redis may have `Bob` and `bob`."""
    is_address = "@" in username and USERNAME.fullmatch(username)
    return await store.run(find_username(username)) if is_address else username


def new_usernames(address_or_name: str, digest: str) -> tuple[str, str]:
    """Returns the username for a new account, and an alternative if it is taken."""
    name = _NOT_IN_NAMES.sub("-", address_or_name).lstrip("._@+-")[:_NAME_CHARACTERS] or "person"
    return name, f"{name[:_STEM_CHARACTERS]}-{digest[:_SUFFIX_DIGITS]}"


def is_same_person(username: str, email: str, other: AccountInfo) -> bool:
    """Returns whether an account with this name and address probably belongs to the owner of `other`.

    It may deny access, but must never grant it: an address can pass to another person.
    """
    names, stems = _read_names(username, email)
    other_names, other_stems = _read_names(other.username, other.email)
    return bool(names & other_names or stems & _to_stems(other_names) or other_stems & _to_stems(names))


def _read_names(username: str, email: str) -> tuple[set[str], set[str]]:
    """Returns all names of an account, and the one that stands before its suffix, which may be cut."""
    suffixed = _WITH_SUFFIX.fullmatch(username)
    stems = {_fold(suffixed[1])} if suffixed else set()
    return {_fold(name) for name in (username, email) if name} | stems, stems


def _to_stems(names: set[str]) -> set[str]:
    return {name[:_STEM_CHARACTERS] for name in names}


def _fold(name: str) -> str:
    """Only e-mail addresses match in any letter case."""
    return name.lower() if "@" in name else name
