"""Patterns of queues, and their stored form."""

import pytest

from leaseforge.model.errors import BadInput
from leaseforge_auth.access.grants import decode_permissions, decode_queues, decode_roles, encode_grants
from leaseforge_auth.access.permissions import Permission, Role
from leaseforge_auth.access.queues import check_queues, common_queues, covers, split_queues
from leaseforge_auth.settings import users


@pytest.mark.parametrize(
    ("name", "is_covered"),
    [("mail", True), ("shop.", True), ("shop.eu.1", True), ("shop.eu*", True)]
    + [(name, False) for name in ("mail2", "Mail", "mail*", "shop", "shop*", "shop-eu", "*", "")],
)
def test_a_name_matches_exactly_and_a_prefix_by_its_start(name, is_covered):
    assert covers(("mail", "shop.*"), name) is is_covered


@pytest.mark.parametrize("pattern", ["*", "", "*.eu", "sh*op", "shop.**", "a b", "a,b", "büro", "sys", "x" * 65])
def test_an_invalid_pattern_is_refused_by_name(pattern):
    with pytest.raises(BadInput) as refused:
        check_queues(["mail", pattern])

    [problem] = refused.value.problems
    assert (problem.field, repr(pattern) in problem.message) == ("queues", True)


def test_typed_patterns_read_like_clean_ones():
    assert check_queues(split_queues(' "mail,  shop.* sys*\r\nmail" ')) == ("mail", "shop.*", "sys*")
    assert split_queues(" , ") is None


@pytest.mark.parametrize(
    ("first", "second", "common"),
    [
        (None, None, None),
        (("a",), None, ("a",)),
        (("shop.*", "mail"), ("shop.eu", "billing"), ("shop.eu",)),
        (("shop.*",), ("s*",), ("shop.*",)),
        (("a",), ("b",), ()),
    ],
)
def test_two_limits_allow_what_both_allow(first, second, common):
    assert common_queues(first, second) == common_queues(second, first) == common


@pytest.mark.parametrize("queues", [("mail", "shop.*"), ("admin", "operator"), ()])
def test_an_earlier_release_knows_no_word_of_a_limited_grant(queues):
    roles, permissions = encode_grants([Role.OPERATOR], queues), encode_grants([Permission.JOBS_READ], queues)

    assert {*roles.split(","), *permissions.split(",")}.isdisjoint([*Role, *Permission])
    assert (decode_roles(roles), decode_queues(roles)) == ((Role.OPERATOR,), queues)
    assert decode_permissions(permissions) == {Permission.JOBS_READ}


def test_an_unlimited_grant_is_stored_as_in_earlier_releases():
    assert encode_grants([Role.VIEWER, Role.PRODUCER]) == "viewer,producer"
    assert decode_queues("viewer,producer") is decode_queues("") is None


@pytest.mark.parametrize(
    ("role", "queues", "problem"),
    [
        ("operator", '["a*b"]', "'a\\*b' is not a queue"),
        ("operator", "[]", "must have 1 to 20"),
        ("admin", '["a"]', "cannot limit"),
    ],
)
def test_a_server_does_not_start_with_an_invalid_limit_in_its_users(role, queues, problem):
    with pytest.raises(ValueError, match=f"user 1: queues {problem}"):
        users(f'[{{"username": "ada", "roles": ["{role}"], "password": "correct horse battery", "queues": {queues}}}]')
