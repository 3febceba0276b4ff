"""The field Queues of accounts and tokens."""

from leaseforge_auth.accounts.store import account_info
from tests.console.browsing import words


async def test_an_administrator_sets_changes_and_removes_the_queues_of_an_account(admin, store):
    async def queues():
        return (await store.run(account_info("dora"))).queues

    invalid = await admin.submit("/console/new-user", username="dora", roles="operator", queues="mail, *.eu")
    assert (invalid.status_code, 'value="mail, *.eu"' in invalid.text) == (422, True)
    assert "'*.eu' is not a queue name" in words(invalid.text)
    await admin.submit("/console/new-user", username="dora", roles="operator", queues="mail shop.*")
    assert "Queues: mail, shop.*" in await admin.text("/console/users")

    refused = await admin.submit("/console/users/dora/roles", roles="admin", queues="mail")
    assert (refused.status_code, "cannot limit an administrator" in refused.text) == (422, True)
    await admin.submit("/console/users/dora/roles", roles="producer")  # a form of an earlier release
    assert await queues() == ("mail", "shop.*")

    await admin.submit("/console/users/dora/roles", roles="admin", queues="")
    assert await queues() is None
