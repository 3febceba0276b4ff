"""The access that groups give, wherever the provider sends them."""

from itertools import product

import pytest

from leaseforge_auth.access.permissions import Role
from tests.auth.oidc.test_accounts import account, enter

pytestmark = pytest.mark.slow

ADMIN, OPERATOR, MAIL = ((Role.ADMIN,), None), ((Role.OPERATOR,), None), ((Role.OPERATOR,), ("mail",))
# The first setting that names one of a user's groups decides.
GROUP_SETTINGS = {
    "ADMIN_GROUPS": ("admins", "admins", ADMIN),
    "OPERATOR_GROUPS": ("ops", "ops", OPERATOR),
    "QUEUE_GROUPS": ("shop=mail", "shop", MAIL),
}
MEMBERSHIPS = (["other"], ["shop"], ["ops", "shop"], ["admins", "shop"])
COMBINATIONS = [[name for name, on in zip(GROUP_SETTINGS, row, strict=True) if on] for row in product((0, 1), repeat=3)]


async def access_after_login(site, fake, store, *, userinfo=None, **claims):
    fake.userinfo = (200, {"sub": "subject"} | ({"groups": userinfo} if userinfo else {}))
    _, response = await enter(site, fake, **claims)
    if response.status_code != 303:
        return response.status_code
    found = await account(store)
    return found.roles, found.queues


@pytest.mark.parametrize("default_role", ["none", "operator"])
@pytest.mark.parametrize("names", COMBINATIONS, ids="+".join)
async def test_groups_count_from_the_id_token_or_else_from_userinfo(names, default_role, serve, fake, store):
    site = await serve(fake, DEFAULT_ROLE=default_role, **{name: GROUP_SETTINGS[name][0] for name in names})
    default = 403 if default_role == "none" else OPERATOR

    assert await access_after_login(site, fake, store) == default
    for groups in MEMBERSHIPS:
        expected = next((GROUP_SETTINGS[name][2] for name in names if GROUP_SETTINGS[name][1] in groups), default)
        for sent in ({"groups": groups}, {"userinfo": groups}, {"groups": groups, "userinfo": ["admins"]}):
            assert await access_after_login(site, fake, store, **sent) == expected, sent


async def test_member_of_a_queue_group_never_gets_the_default_role(serve, fake, store):
    site = await serve(fake, QUEUE_GROUPS="shop=mail", DEFAULT_ROLE="operator")

    assert await access_after_login(site, fake, store, userinfo=["shop"]) == MAIL
    # Entra ID replaces a long list of groups with a reference.
    assert await access_after_login(site, fake, store, _claim_names={"groups": "src1"}) == 403
    fake.statuses["/userinfo"] = 500
    assert await access_after_login(site, fake, store) == 503


async def test_login_fails_without_an_access_token_for_userinfo(serve, fake, store, monkeypatch):
    site = await serve(fake, QUEUE_GROUPS="shop=mail", DEFAULT_ROLE="operator")
    monkeypatch.setattr("tests.auth.oidc.providers.fake.ACCESS_TOKEN", "")

    assert await access_after_login(site, fake, store, userinfo=["shop"]) == 503
