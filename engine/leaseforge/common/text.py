"""Shortens texts for records, logs and spans."""


def truncate(text: str, max_bytes: int, *, keep_end: bool = False) -> str:
    """Returns the text cut to `max_bytes` of UTF-8, without splitting a character."""
    raw = text.encode("utf-8", "replace")
    if len(raw) <= max_bytes:
        return raw.decode()
    ellipsis = "…".encode() if max_bytes >= 3 else b""
    room = max_bytes - len(ellipsis)
    cut = ellipsis + raw[len(raw) - room :] if keep_end else raw[:room] + ellipsis
    return cut.decode("utf-8", "ignore")


def first_line(message: str) -> str:
    """The first line of a message that is not empty, at most 500 characters."""
    return message.strip()[:500].partition("\n")[0]


def plural(count: int, one: str, many: str | None = None) -> str:
    """`1 job`, `2 jobs`, `12,481 jobs`."""
    return f"{count:,} {one if count == 1 else many or one + 's'}"
