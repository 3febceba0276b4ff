"""Prepares text from the provider for the log: masked, cut, and on one line. Pages never show it."""

from collections.abc import Collection, Mapping
from urllib.parse import quote_plus

from leaseforge.common.redaction import MASK, redact_and_cut

MAX_DESCRIPTION_BYTES = 500
MAX_NAME_BYTES = 100
MAX_GROUPS = 50


def error_fields(response: Mapping[str, object], *secrets: str) -> dict[str, object]:
    """Returns the code and the description of an OAuth error. Pass the request's `secrets`: providers repeat them."""
    limits = {"error": MAX_NAME_BYTES, "error_description": MAX_DESCRIPTION_BYTES}
    return {
        name: _clean(text, max_bytes, secrets)
        for name, max_bytes in limits.items()
        if isinstance(text := response.get(name), str)
    }


def group_fields(groups: Collection[str]) -> dict[str, object]:
    """Returns the first groups by name, and the number of all."""
    first = [_clean(group, MAX_NAME_BYTES) for group in sorted(groups)[:MAX_GROUPS]]
    return {"groups": first, "groups_total": len(groups)}


def _clean(text: str, max_bytes: int, secrets: Collection[str] = ()) -> str:
    for secret in filter(None, secrets):
        text = text.replace(secret, MASK).replace(quote_plus(secret), MASK)
    return "".join(each if each.isprintable() else " " for each in redact_and_cut(text, max_bytes))
