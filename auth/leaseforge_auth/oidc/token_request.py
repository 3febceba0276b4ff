"""OAuth 2 requests to the provider. Authlib builds them, our Fetcher sends them."""

from base64 import b64encode
from urllib.parse import quote_plus, urlsplit

from authlib.oauth2.auth import ClientAuth
from authlib.oauth2.client import OAuth2Client
from authlib.oauth2.rfc6749.parameters import prepare_token_request

from leaseforge_auth.oidc.errors import SsoLost, SsoMisconfigured, SsoUnavailable
from leaseforge_auth.oidc.fetching import Fetcher
from leaseforge_auth.oidc.log_fields import error_fields
from leaseforge_auth.oidc.metadata import Metadata
from leaseforge_auth.oidc.settings import OidcSettings


def authorization_url(
    settings: OidcSettings, endpoint: str, *, state: str, nonce: str, verifier: str, force_login: bool
) -> str:
    """Builds the URL that starts a login (code flow with PKCE). `force_login` makes the provider ask again."""
    client = OAuth2Client(
        None,
        client_id=settings.client_id,
        scope=settings.scopes,
        redirect_uri=settings.redirect_url,
        code_challenge_method="S256",
    )
    # Google does not support the value `login`.
    prompt = "select_account" if urlsplit(settings.issuer).hostname == "accounts.google.com" else "login"
    extra = {"prompt": prompt} if force_login else {}
    url, _ = client.create_authorization_url(endpoint, state=state, code_verifier=verifier, nonce=nonce, **extra)
    return str(url)


def token_request(settings: OidcSettings, *, code: str, verifier: str, takes_basic: bool) -> tuple[bytes, str]:
    """Builds the form that exchanges the code for tokens, and the Authorization header ('' for none)."""
    body = prepare_token_request(
        "authorization_code", code=code, redirect_uri=settings.redirect_url, code_verifier=verifier
    )
    if settings.client_secret and takes_basic:
        # RFC 6749, 2.3.1 requires form encoding of both values. Authlib does it only from version 1.10.
        credentials = f"{quote_plus(settings.client_id)}:{quote_plus(settings.client_secret)}"
        return body.encode(), f"Basic {b64encode(credentials.encode()).decode()}"
    if settings.client_secret:
        auth = ClientAuth(settings.client_id, settings.client_secret, "client_secret_post")
    else:
        auth = ClientAuth(settings.client_id, None, "none")
    _, _, signed = auth.prepare("POST", "", {}, body)
    return signed.encode(), ""


_CLIENT_ERRORS = ("invalid_client", "unauthorized_client", "unsupported_grant_type", "invalid_scope")


async def fetch_tokens(
    fetcher: Fetcher, metadata: Metadata, settings: OidcSettings, *, code: str, verifier: str
) -> tuple[object, str]:
    """Exchanges the code for an unverified ID token and an access token ('' if there is none).

    Raises SsoLost if the code is invalid, SsoMisconfigured if the provider refuses the request, and SsoUnavailable.
    """
    body, authorization = token_request(settings, code=code, verifier=verifier, takes_basic=metadata.takes_basic)
    response = await fetcher.post(metadata.token_endpoint, body, authorization=authorization)
    error = response.document.get("error")
    if response.status == 200 and (not error or "id_token" in response.document):
        access_token = response.document.get("access_token")
        return response.document.get("id_token"), access_token if isinstance(access_token, str) else ""
    fields = error_fields(response.document, settings.client_secret, authorization.partition(" ")[2], code, verifier)
    if response.status == 401 or error in _CLIENT_ERRORS:
        message = "the provider refused this client: check LEASEFORGE_OIDC_CLIENT_ID and LEASEFORGE_OIDC_CLIENT_SECRET"
        raise SsoMisconfigured("client_refused", message, fields)
    if response.status >= 500 or response.status == 429:
        message = f"the provider responded with status {response.status} to the request for tokens"
        raise SsoUnavailable("provider_answer", message, fields)
    if error == "invalid_grant":
        message = "the provider refused the login code: it was already used, or has expired"
        raise SsoLost("code_refused", message, fields)
    message = f"the provider refused the request for tokens with status {response.status}: see the server's log"
    raise SsoMisconfigured("provider_error", message, fields)
