"""The log has the provider's reason for a refusal, masked and cut. Pages do not."""

from unittest.mock import AsyncMock
from urllib.parse import quote_plus

import pytest
from structlog.testing import capture_logs

from leaseforge_auth.oidc.errors import SsoError
from leaseforge_auth.oidc.fetching import Fetcher
from tests.auth.oidc.conftest import HTML, begin, serving
from tests.auth.oidc.providers.fake import ACCESS_TOKEN, CLIENT_SECRET
from tests.auth.oidc.test_accounts import enter

pytestmark = pytest.mark.slow

CODE = "SplxlOBeZQQYbYS6WxSbIA"


@pytest.fixture(scope="module")
async def site(store, fake_of_module):
    async with serving(store, fake_of_module, ADMIN_GROUPS="admins") as running:
        yield running


async def refuse(site, fake, **query):
    """Returns the page and the log line of a login that fails."""
    login = await begin(site, fake)
    login.browser.client.headers.update(HTML)
    with capture_logs() as lines:
        page = await login.come_back(code=CODE, **query)
    return page, refusal_in(lines)


def refusal_in(lines):
    [line] = [line for line in lines if line["event"] == "sso_refused"]
    return line


@pytest.mark.parametrize(
    ("status", "error", "cause"),
    [
        (400, "invalid_grant", "code_refused"),
        (403, "invalid_grant", "code_refused"),
        (400, "invalid_request", "provider_error"),
        (200, "invalid_request", "provider_error"),
        (401, "invalid_client", "client_refused"),
        (500, "server_error", "provider_answer"),
    ],
)
async def test_only_an_invalid_grant_reads_expired(site, fake, status, error, cause):
    fake.token_answer = (status, {"error": error, "error_description": "Mismatching redirect URI."})

    page, line = await refuse(site, fake)

    assert (line["cause"], line["error"], line["error_description"]) == (cause, error, "Mismatching redirect URI.")
    assert ("expired" in page.text) == (error == "invalid_grant")
    assert "Mismatching" not in page.text


@pytest.mark.parametrize("document", [{}, {"error": {"code": 7}, "error_description": ["x"]}])
async def test_a_refusal_without_a_readable_reason_names_its_status(site, fake, document):
    fake.token_answer = (404, document)

    _, line = await refuse(site, fake)

    assert "status 404" in line["detail"]
    assert not {"error", "error_description"} & line.keys()


async def test_a_description_is_masked_cut_and_on_one_line(site, fake):
    description = f"Bad {CODE} for {CLIENT_SECRET}\r\n\x1b[2Jpassword=hunter2 {'é' * 9000}"
    fake.token_answer = (400, {"error": "e" * 9000, "error_description": description})

    _, line = await refuse(site, fake)

    assert line["error_description"].startswith("Bad [masked] for [masked]   [2Jpassword=[masked] éé")
    assert len(line["error_description"].encode()) <= 500
    assert len(line["error"].encode()) <= 100


@pytest.mark.parametrize("error", ["access_denied", "invalid_scope", "server_error", "<b>Odd</b>"])
async def test_the_reason_in_a_redirect_is_logged(site, fake, error):
    page, line = await refuse(site, fake, error=error, error_description="Call 555-0100")

    assert (line["error"], line["error_description"]) == (error, "Call 555-0100")
    assert "555-0100" not in page.text
    assert "Odd" not in page.text


async def test_the_reason_of_the_userinfo_endpoint_is_logged(site, fake):
    fake.userinfo = (403, {"error": "insufficient_scope", "error_description": f"{ACCESS_TOKEN} lacks openid"})

    with capture_logs() as lines:
        await enter(site, fake)

    assert refusal_in(lines)["error_description"] == "[masked] lacks openid"


async def test_no_role_logs_the_groups_that_came(site, fake):
    with capture_logs() as lines:
        await enter(site, fake, groups=["/team/admins", "a\n" + "x" * 500, *(f"g{number}" for number in range(200))])

    line = refusal_in(lines)
    assert (line["cause"], len(line["groups"]), line["groups_total"]) == ("no_role", 50, 202)
    assert line["groups"][:2] == ["/team/admins", "a " + "x" * 95 + "…"]


async def test_a_token_over_the_limit_is_called_too_large(site, fake):
    browser, answer = await enter(site, fake, groups=["x" * 40_000])
    logout = await browser.client.post("/api/auth/oidc/backchannel-logout", data={"logout_token": "x" * 40_000})

    assert "too large" in answer.json()["detail"]
    assert "too large" in logout.text


async def test_a_long_host_name_from_the_provider_is_cut():
    fetcher = Fetcher([], resolve=AsyncMock(return_value=[]))

    with pytest.raises(SsoError) as refused:
        await fetcher.get(f"https://{'a' * 9000}.example/token")
    await fetcher.aclose()

    assert 100 < len(str(refused.value)) <= 600


async def test_a_form_encoded_secret_in_a_description_is_masked(site, fake):
    fake.token_answer = (400, {"error_description": f"Bad {quote_plus(CLIENT_SECRET)}"})

    _, line = await refuse(site, fake)

    assert line["error_description"] == "Bad [masked]"
