"""Caches discovery document and keys of the provider. Parallel logins share one request."""

import asyncio
import time
from collections.abc import Callable, Mapping
from typing import Any

import structlog

from leaseforge.observability import log_events
from leaseforge_auth.oidc.errors import SsoError, SsoMisconfigured, SsoUnavailable
from leaseforge_auth.oidc.fetching import Fetcher
from leaseforge_auth.oidc.id_tokens import VerifyingKey, find_key, read_keys
from leaseforge_auth.oidc.metadata import Metadata, read_metadata
from leaseforge_auth.oidc.settings import DISCOVERY_PATH, OidcSettings

FRESH_S = 3600.0
STALE_S = 24 * 3600.0
"""While the provider is down, cached data is used for this long."""
RETRY_S = 5.0
"""Time without further requests after a failure, to protect a provider in trouble."""
NEW_KEYS_S = 30.0
"""Minimum time between requests for unknown key ids and bad signatures, because attackers can invent them."""

log = structlog.get_logger()


class Provider:
    """Discovery document and keys of the configured provider."""

    def __init__(
        self, settings: OidcSettings, fetcher: Fetcher, *, clock: Callable[[], float] = time.monotonic
    ) -> None:
        self.fetcher = fetcher
        self._settings = settings
        self._clock = clock
        self._metadata: Metadata | None = None
        self._keys: tuple[VerifyingKey, ...] = ()
        self._metadata_at = self._keys_at = -STALE_S
        self._failure: SsoError | None = None
        self._failed_at = 0.0
        self._lock = asyncio.Lock()

    async def metadata(self) -> Metadata:
        """Returns the discovery document. Raises SsoUnavailable, SsoMisconfigured."""
        if self._metadata is not None and self._clock() - self._metadata_at < FRESH_S:
            return self._metadata
        async with self._lock:
            if self._metadata is None or self._clock() - self._metadata_at >= FRESH_S:
                try:
                    self._metadata = await self._fetch_metadata()
                    self._metadata_at = self._clock()
                except SsoUnavailable:
                    if self._metadata is None or self._clock() - self._metadata_at >= STALE_S:
                        raise
            return self._metadata

    async def key(self, *, kid: str | None, algorithm: str, failed: VerifyingKey | None = None) -> VerifyingKey | None:
        """Returns a key. Fetches new ones if it is unknown, or if it is the one that `failed` to verify a signature.

        Raises SsoUnavailable, SsoMisconfigured.
        """
        metadata = await self.metadata()
        age_s = self._clock() - self._keys_at
        if age_s < FRESH_S and (found := find_key(self._keys, kid=kid, algorithm=algorithm)) and found is not failed:
            return found
        async with self._lock:
            age_s = self._clock() - self._keys_at
            found = find_key(self._keys, kid=kid, algorithm=algorithm)
            is_missing = found is None or found is failed
            if age_s >= FRESH_S or (is_missing and age_s >= NEW_KEYS_S):
                try:
                    self._keys = read_keys(await self._fetch(metadata.jwks_uri))
                    self._keys_at = self._clock()
                except SsoUnavailable:
                    if is_missing or age_s >= STALE_S:
                        raise
            return find_key(self._keys, kid=kid, algorithm=algorithm)

    async def _fetch_metadata(self) -> Metadata:
        issuer = self._settings.issuer
        document = await self._fetch(issuer.rstrip("/") + DISCOVERY_PATH)
        try:
            return read_metadata(document, issuer=issuer, has_secret=bool(self._settings.client_secret))
        except SsoMisconfigured as error:
            raise self._record_failure(error) from None

    async def _fetch(self, url: str) -> Mapping[str, Any]:
        if self._failure is not None and self._clock() - self._failed_at < RETRY_S:
            raise type(self._failure)(self._failure.cause, str(self._failure))
        try:
            response = await self.fetcher.get(url)
            if response.status != 200:
                message = f"the provider responded with status {response.status} to a request for its configuration"
                kind = SsoUnavailable if response.status >= 500 or response.status == 429 else SsoMisconfigured
                raise kind("provider_answer", message)
        except (SsoUnavailable, SsoMisconfigured) as error:
            raise self._record_failure(error) from None
        self._failure = None
        return response.document

    def _record_failure(self, error: SsoError) -> SsoError:
        log.warning(log_events.SSO_PROVIDER_FAILED, cause=error.cause, detail=str(error))
        self._failed_at = self._clock()
        self._failure = type(error)(error.cause, str(error))
        return error
