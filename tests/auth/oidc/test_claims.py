"""From claims to people and roles: addresses, groups, and what userinfo may add."""

from collections.abc import Mapping
from typing import Any

import pytest

from leaseforge.common.config import read_settings
from leaseforge.model.errors import SettingsError
from leaseforge_auth.access.permissions import Role
from leaseforge_auth.accounts.names import USERNAME
from leaseforge_auth.oidc.claims import (
    Person,
    groups_at,
    merge_userinfo,
    needs_userinfo,
    queues_for,
    read_person,
    roles_for,
)
from leaseforge_auth.oidc.errors import SsoDenied
from leaseforge_auth.oidc.settings import OidcSettings

ISSUER = "https://login.example.com"
VERIFIED = {"sub": "1", "email": "ada@example.com", "email_verified": True}


def settings(**oidc: str) -> OidcSettings:
    own = {"ISSUER": ISSUER, "CLIENT_ID": "leaseforge"} | oidc
    return read_settings(OidcSettings, {f"LEASEFORGE_OIDC_{name}": value for name, value in own.items()})


def person(email: str = "ada@example.com", *groups: str, subject: str = "1") -> Person:
    return Person(ISSUER, subject, email, frozenset(groups))


@pytest.mark.parametrize(
    ("email", "roles"),
    [
        ("ada@example.com", (Role.ADMIN,)),
        ("ADA@Example.COM", (Role.ADMIN,)),
        ("grace@example.com", (Role.OPERATOR,)),
        ("both@example.com", (Role.ADMIN, Role.OPERATOR)),
        ("bada@example.com", ()),
        ("ada@example.com.evil.example", ()),
        ("ada@example.co", ()),
        ("example.com", ()),
        ("ad\u0430@example.com", ()),
        ("\u212aay@example.com", ()),
        ("stra\u00dfe@example.com", (Role.OPERATOR,)),
        ("strasse@example.com", ()),
    ],
)
def test_addresses_are_compared_whole_and_without_case(email: str, roles: tuple[Role, ...]) -> None:
    lists = settings(
        ADMIN_EMAILS="Ada@example.com, both@example.com,kay@example.com",
        OPERATOR_EMAILS="grace@example.com,both@example.com\nstra\u00dfe@example.com",
    )

    assert roles_for(person(email), lists) == roles


@pytest.mark.parametrize(
    ("groups", "roles"),
    [
        (["ops"], (Role.OPERATOR,)),
        (["Ops"], ()),
        (["ops-old", "xops"], ()),
        (["cn=admins,dc=example"], (Role.ADMIN,)),
        ([], ()),
    ],
)
def test_groups_are_compared_exactly(groups: list[str], roles: tuple[Role, ...]) -> None:
    lists = settings(OPERATOR_GROUPS="ops", ADMIN_GROUPS='["cn=admins,dc=example"]')

    assert roles_for(person("x@example.com", *groups), lists) == roles


def test_an_unlisted_user_gets_the_default_role_or_none() -> None:
    assert roles_for(person(), settings()) == ()
    assert roles_for(person(), settings(DEFAULT_ROLE="viewer")) == (Role.VIEWER,)
    assert roles_for(person(), settings(DEFAULT_ROLE="viewer", ADMIN_EMAILS="ada@example.com")) == (Role.ADMIN,)


@pytest.mark.parametrize(
    ("claims", "path", "groups"),
    [
        ({"groups": ["a", "b"]}, "groups", {"a", "b"}),
        ({"groups": "a"}, "groups", {"a"}),
        ({"groups": "a,b"}, "groups", {"a,b"}),
        ({"groups": ["a", 1, None, ["b"]]}, "groups", {"a"}),
        ({"groups": {"a": True}}, "groups", set()),
        ({"groups": None}, "groups", set()),
        ({}, "groups", set()),
        ({"realm_access": {"roles": ["a"]}}, "realm_access.roles", {"a"}),
        ({"realm_access": ["roles"]}, "realm_access.roles", set()),
        ({"https://example.com/groups": ["a"]}, "https://example.com/groups", {"a"}),
        ({"a.b": ["whole"], "a": {"b": ["nested"]}}, "a.b", {"whole"}),
    ],
)
def test_a_groups_claim_is_a_text_a_list_or_nested(claims: Mapping[str, Any], path: str, groups: set[str]) -> None:
    assert groups_at(claims, path) == groups


@pytest.mark.parametrize(
    ("claims", "cause"),
    [
        ({}, "no_email"),
        ({"preferred_username": "ada\nroot"}, "no_email"),
        ({"email": ""}, "no_email"),
        ({"email": ["ada@example.com"], "email_verified": True}, "no_email"),
        ({"email": "ada", "email_verified": True}, "no_email"),
        ({"email": "a\n@example.com", "email_verified": True}, "no_email"),
        ({"email": "a" * 260 + "@example.com", "email_verified": True}, "no_email"),
        ({"email": "ada@example.com", "preferred_username": "ada"}, "email_not_verified"),
        ({"email": "ada@example.com"}, "email_not_verified"),
        ({"email": "ada@example.com", "email_verified": False}, "email_not_verified"),
        ({"email": "ada@example.com", "email_verified": "false"}, "email_not_verified"),
        ({"email": "ada@example.com", "email_verified": 2}, "email_not_verified"),
    ],
)
def test_an_address_has_to_be_there_and_verified(claims: dict[str, Any], cause: str) -> None:
    with pytest.raises(SsoDenied) as refused:
        read_person({"sub": "1"} | claims, settings())

    assert refused.value.cause == cause


@pytest.mark.parametrize("flag", [True, "true"])
def test_a_verified_address_may_be_marked_in_two_ways(flag: object) -> None:
    assert read_person(VERIFIED | {"email_verified": flag}, settings()).email == "ada@example.com"


def test_unverified_addresses_can_be_trusted() -> None:
    assert read_person({"sub": "1", "email": "ada@example.com"}, settings(TRUST_EMAIL="on")).email == "ada@example.com"


def test_userinfo_is_asked_only_for_what_is_missing() -> None:
    assert not needs_userinfo(VERIFIED, settings())
    assert needs_userinfo({"sub": "1"}, settings())
    assert needs_userinfo({"sub": "1", "email": "ada@example.com"}, settings())
    assert not needs_userinfo({"sub": "1", "email": "ada@example.com"}, settings(TRUST_EMAIL="on"))
    assert needs_userinfo(VERIFIED, settings(ADMIN_GROUPS="a"))
    assert not needs_userinfo(VERIFIED | {"groups": []}, settings(ADMIN_GROUPS="a"))


def test_userinfo_of_another_user_is_refused() -> None:
    for other in ({"sub": "2"}, {}, {"sub": None}):
        with pytest.raises(SsoDenied) as refused:
            merge_userinfo({"sub": "1"}, other, settings())

        assert refused.value.cause == "userinfo_subject"


def test_verified_belongs_to_the_address_it_stands_beside() -> None:
    theirs = {"sub": "1", "email": "other@example.com", "email_verified": True}

    kept = merge_userinfo({"sub": "1", "email": "ada@example.com"}, theirs, settings())
    same = merge_userinfo({"sub": "1", "email": "other@example.com"}, theirs, settings())
    taken = merge_userinfo({"sub": "1", "email_verified": True}, theirs | {"email_verified": False}, settings())

    assert "email_verified" not in kept
    assert same["email_verified"] is True
    assert taken["email"] == "other@example.com"
    assert taken["email_verified"] is False


def test_the_id_token_wins_over_userinfo_but_for_what_it_lacks() -> None:
    merged = merge_userinfo(
        VERIFIED | {"name": "Ada"},
        {"sub": "1", "name": "X", "realm": {"groups": ["a"]}},
        settings(GROUPS_CLAIM="realm.groups"),
    )

    assert merged["name"] == "Ada"
    assert groups_at(merged, "realm.groups") == {"a"}
    assert merge_userinfo(VERIFIED | {"groups": None}, {"sub": "1", "groups": ["a"]}, settings())["groups"] == ["a"]


@pytest.mark.parametrize(
    "email",
    [
        "ada@example.com",
        "_x@example.com",
        "\u00e4\u00f6@example.com",
        "'or 1=1'@example.com",
        "a" * 200 + "@x.y",
        "@@@",
    ],
)
def test_accounts_get_proper_names(email: str) -> None:
    first, spare = person(email).usernames

    assert USERNAME.fullmatch(first)
    assert USERNAME.fullmatch(spare)
    assert first != spare


def test_people_are_distinguished_by_issuer_and_subject() -> None:
    digests = {
        Person(issuer, subject, "ada@example.com", frozenset()).digest
        for issuer, subject in (("a", "b"), ("a", "c"), ("ab", ""), ("", "ab"), ("d", "b"))
    }

    assert len(digests) == 5


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("shop=a*b", "group shop: 'a\\*b'"),
        ("shop=", "must have 1 to 20"),
        ("shop=mail,billing", "spaces between queues"),
    ],
)
def test_a_server_does_not_start_with_an_invalid_queue_group(text: str, problem: str) -> None:
    with pytest.raises(SettingsError, match=problem):
        settings(QUEUE_GROUPS=text)


def test_userinfo_cannot_replace_the_groups_of_the_id_token() -> None:
    merged = merge_userinfo(VERIFIED | {"groups": []}, {"sub": "1", "groups": ["admins"]}, settings())

    assert merged["groups"] == []


@pytest.mark.parametrize(
    ("claims", "oidc", "roles"),
    [
        ({"_claim_names": {"groups": "src1"}}, {"QUEUE_GROUPS": "shop=mail"}, ()),
        ({"_claim_names": {"groups": "src1"}}, {}, (Role.VIEWER,)),
        ({"_claim_names": {"groups": "src1"}, "groups": ["a"]}, {"QUEUE_GROUPS": "shop=mail"}, (Role.VIEWER,)),
        ({"_claim_names": {"address": "src1"}}, {"QUEUE_GROUPS": "shop=mail"}, (Role.VIEWER,)),
        ({"email": "", "preferred_username": "ada"}, {}, ()),
        ({"email": "", "preferred_username": "ada"}, {"TRUST_EMAIL": "on"}, (Role.VIEWER,)),
    ],
)
def test_the_default_role_is_withheld_only_if_a_missing_claim_matters(claims, oidc, roles):
    configured = settings(DEFAULT_ROLE="viewer", **oidc)
    user = read_person(VERIFIED | claims, configured)

    assert (roles_for(user, configured), queues_for(user, configured)) == (roles, None)
