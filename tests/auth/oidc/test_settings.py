"""Settings for single sign-on: errors name the variable."""

import pytest

from leaseforge.model.errors import SettingsError
from leaseforge_api.settings import ServerSettings

BASE = {"LEASEFORGE_AUTH_SECRET": "a secret of more than thirty-two bytes"}
WEB = {"LEASEFORGE_WEB_URL": "https://jobs.example.com"}
ON = {"LEASEFORGE_OIDC_ISSUER": "https://login.example.com", "LEASEFORGE_OIDC_CLIENT_ID": "leaseforge"}


def oidc(**values: str) -> dict[str, str]:
    return {f"LEASEFORGE_OIDC_{name}": value for name, value in values.items()}


@pytest.mark.parametrize(
    ("environ", "variable", "words"),
    [
        (oidc(CLIENT_ID="x"), "OIDC_CLIENT_ID", "has no effect without"),
        (WEB | oidc(ISSUER="https://a.example"), "OIDC_CLIENT_ID", "is required"),
        (ON, "OIDC_REDIRECT_URL", "is required"),
        (ON | WEB | oidc(ISSUER="http://login.example.com"), "OIDC_ISSUER", "https"),
        (ON | WEB | oidc(ISSUER="login.example.com"), "OIDC_ISSUER", "issuer"),
        (ON | WEB | oidc(ISSUER="https://login.microsoftonline.com/common/v2.0"), "OIDC_ISSUER", "tenant"),
        (ON | WEB | oidc(ISSUER="https://login.microsoftonline.com/{tenantid}/v2.0"), "OIDC_ISSUER", "tenant"),
        (
            ON | WEB | oidc(ISSUER="https://a.example/.well-known/openid-configuration"),
            "OIDC_ISSUER",
            "must not include",
        ),
        (ON | WEB | oidc(ISSUER="https://user@a.example"), "OIDC_ISSUER", "issuer"),
        (ON | WEB | oidc(REDIRECT_URL="https://jobs.example.com/callback"), "OIDC_REDIRECT_URL", "followed by"),
        (
            ON | WEB | oidc(REDIRECT_URL="https://other.example/api/auth/oidc/callback"),
            "OIDC_REDIRECT_URL",
            "start with",
        ),
        (ON | WEB | oidc(REDIRECT_URL="http://jobs.example.com/api/auth/oidc/callback"), "OIDC_REDIRECT_URL", "https"),
        (ON | oidc(REDIRECT_URL="https://jobs.example.com/api/auth/oidc/callback"), "WEB_URL", "is required"),
        (ON | WEB | oidc(SCOPES="email"), "OIDC_SCOPES", "openid"),
        (ON | WEB | oidc(ADMIN_EMAILS="@example.com"), "OIDC_ADMIN_EMAILS", "complete"),
        (ON | WEB | oidc(ADMIN_EMAILS="*@example.com"), "OIDC_ADMIN_EMAILS", "complete"),
        (ON | WEB | oidc(OPERATOR_EMAILS="example.com"), "OIDC_OPERATOR_EMAILS", "complete"),
        (ON | WEB | oidc(ADMIN_GROUPS='["a'), "OIDC_ADMIN_GROUPS", "JSON"),
        (ON | WEB | oidc(DEFAULT_ROLE="admin"), "OIDC_DEFAULT_ROLE", "must be none"),
        (ON | WEB | oidc(RETURN_URLS="app.example.com"), "OIDC_RETURN_URLS", "complete URLs"),
        (ON | WEB | oidc(RETURN_URLS="http://app.example.com"), "OIDC_RETURN_URLS", "https"),
        (ON | WEB | oidc(ALLOWED_HOSTS="https://a.example"), "OIDC_ALLOWED_HOSTS", "host names"),
        (ON | WEB | oidc(TRUST_EMAIL="maybe"), "OIDC_TRUST_EMAIL", "true or false"),
        (ON | WEB | oidc(PROVIDER_NAME="x" * 41), "OIDC_PROVIDER_NAME", "40"),
        ({"LEASEFORGE_PASSWORD_LOGIN": "off"}, "PASSWORD_LOGIN", "no user could sign in"),
        ({"LEASEFORGE_BREAK_GLASS": "admin"}, "BREAK_GLASS", "unless"),
        (
            ON | WEB | {"LEASEFORGE_PASSWORD_LOGIN": "off", "LEASEFORGE_BREAK_GLASS": "a b"},
            "BREAK_GLASS",
            "must be 1 to 64",
        ),
    ],
)
def test_invalid_settings_are_reported_by_name(environ: dict[str, str], variable: str, words: str) -> None:
    with pytest.raises(SettingsError) as refused:
        ServerSettings.read(BASE | environ)

    [problem] = [problem for problem in refused.value.problems if problem.field == f"LEASEFORGE_{variable}"]
    assert words in problem.message


def test_all_invalid_settings_are_reported_together() -> None:
    with pytest.raises(SettingsError) as refused:
        ServerSettings.read({"LEASEFORGE_API_ADDR": "x"} | oidc(ISSUER="x", DEFAULT_ROLE="king"))

    assert {problem.field for problem in refused.value.problems} == {
        "LEASEFORGE_API_ADDR",
        "LEASEFORGE_AUTH_SECRET",
        "LEASEFORGE_OIDC_ISSUER",
        "LEASEFORGE_OIDC_DEFAULT_ROLE",
    }


def test_redirect_and_return_urls_default_to_the_public_url() -> None:
    prefixed = {"LEASEFORGE_WEB_URL": "https://Jobs.example.com/jobs", "LEASEFORGE_ROOT_PATH": "/jobs"}

    found = ServerSettings.read(BASE | ON | prefixed).oidc

    assert found.redirect_url == "https://jobs.example.com/jobs/api/auth/oidc/callback"
    assert found.return_urls == ("https://jobs.example.com/jobs",)
    assert found.provider == "login.example.com"


def test_repr_hides_the_client_secret() -> None:
    found = ServerSettings.read(BASE | ON | WEB | oidc(CLIENT_SECRET="client-secret"))

    assert found.oidc.client_secret == "client-secret"
    assert "client-secret" not in repr(found)


@pytest.mark.parametrize(
    "text", ['"a@x.org,b@x.org"', "'A@x.org', 'b@x.org'\r", "a@x.org; <b@x.org>", '\'["a@x.org", "b@x.org"]\'']
)
def test_addresses_are_read_without_their_quotes(text: str) -> None:
    settings = ServerSettings.read(BASE | WEB | ON | oidc(ADMIN_EMAILS=text))

    assert settings.oidc.admin_emails == ("a@x.org", "b@x.org")
