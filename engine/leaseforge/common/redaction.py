"""Masks secrets in log lines, error messages, tracebacks and job logs."""

import base64
import re
import string
from collections.abc import Callable, Mapping, MutableMapping
from functools import lru_cache
from itertools import pairwise
from typing import Any

from leaseforge.common.text import truncate

MASK = "[masked]"
UNNAMED_FIELD = "$args"
"""The field of a payload for arguments whose names are unknown. Any of them can be a secret."""
_SHORT_NAME = 64
_NOT_A_WORD = re.compile(r"[^a-z0-9]")
_SECRET = re.compile(
    r"passw|passphrase|pwd|secret|token|apikey|accesskey|privatekey|signingkey|encryptionkey|credential|authorization"
    r"|bearer|cookie|sessionid|connectionstring|dsn$|cvv|cvc|cardnumber|iban|ssn$|^auth$|^pin$|^otp$"
)
_ABOUT_TOKENS = re.compile(
    r"tokensused|tokens?(?:usage|count|limit|budget|type|details|expir)|tokeni[sz](?:er|ation)"
    r"|(?:max|maxnew|(?<!ad)min|num|total|input|output|prompt|completion)tokens$"
)
"""Parts of names that describe tokens, as in the replies of language models."""
_SECRET_OPTION = re.compile(r"--(?!no-)[\w-]{1,64}+")
_ABOUT_A_SECRET = re.compile(
    r"(?:file|path|stdin|dir|directory|folder|jar|endpoint|name|namespace|version|browser|helper|manager|provider"
    r"|length|ttl|lifetime|mode|method|token-url|(?<!secret-)env)$"
)
"""Ends of options that locate or describe a secret, such as `--secrets-dir`."""


def is_secret(name: str, value: Any) -> bool:
    """Returns whether the value of this name must be masked. Ignores case and punctuation."""
    if value is None or isinstance(value, bool) or value == "":
        return False
    is_secret_name, is_of_tokens = _classify_short_name(name) if len(name) <= _SHORT_NAME else _classify_name(name)
    # `max_tokens: 400` is a limit, not a credential.
    return is_secret_name and not (is_of_tokens and isinstance(value, int | float))


def _is_secret_option(argument: str) -> bool:
    """Returns whether a secret follows this argument of a command, as after `--password`."""
    return (
        bool(_SECRET_OPTION.fullmatch(argument)) and not _ABOUT_A_SECRET.search(argument) and is_secret(argument, MASK)
    )


def item_name(list_name: str, previous: Any) -> str:
    """Returns the name of a list's item: an option in front of it, as in `["--password", "x"]`, or that of the list.

    Items get only the end of a long name, because it is read again for each. A list with a secret name is masked whole.
    """
    is_option = isinstance(previous, str) and previous[:2] == "--" and _is_secret_option(previous)
    return previous if is_option else list_name[-_SHORT_NAME:]


def _classify_name(name: str) -> tuple[bool, bool]:
    """Returns whether the name is one of a secret, and whether it contains "token"."""
    word = _ABOUT_TOKENS.sub("", _NOT_A_WORD.sub("", name.lower()))
    return name == UNNAMED_FIELD or _SECRET.search(word) is not None, "token" in word


_classify_short_name = lru_cache(4096)(_classify_name)
"""Cached, because the same few names occur again and again."""

LEFT_OUT = "[left out]"
_CONTENT = frozenset({"payload", "payloads", "result", "body"})
"""Fields with the content of jobs and requests, which are never logged."""
_PLAIN = (int, float, bool, type(None))
_MAX_CHECKED_BY_LINE = 8 * 1024
_DEEPEST = 6
_SHORT_FIELD = 100

_MAX_READ = 64 * 1024
"""Characters of a text that `redact_and_cut` reads."""

_ID = re.compile(r"[0-9a-f]{32}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""The id of a request or job. Most log lines have one, and no pattern below can match it."""
_PREFIXES = (
    *("sk_live_", "sk_test_", "rk_live_", "rk_test_", "whsec_", "shpat_"),  # Stripe, Shopify
    *("ghp_", "gho_", "ghu_", "ghs_", "ghr_", "github_pat_", "glpat-", "dckr_pat_"),  # GitHub, GitLab, Docker
    "xox",  # Slack
)
_COMMON_PREFIXES = ("sk-", "hf_", "npm_", "pypi-", "hvs.", "lf_")
"""OpenAI, Hugging Face, npm, PyPI, Vault, Leaseforge. Normal words can start like this too."""
_SIGNS = ("bearer", "basic", "eyj", "private key", "akia", "asia", "aiza", "sg.", *_PREFIXES, *_COMMON_PREFIXES)
"""Each match of `_BASIC` and `_BY_LOOK` contains one of these, so that most texts can skip these slow patterns."""
_ANY_SIGN = re.compile("|".join(map(re.escape, _SIGNS)))
_BASIC = re.compile(r"(?P<scheme>\b(?i:basic)\s++)(?P<token>[\w+/=-]{8,}+)")
_BASE64 = re.compile(r"[A-Za-z0-9+/]{8,}+")
_LONG_RUN = re.compile(r"[A-Za-z0-9]{24,}+")
_BY_LOOK = re.compile(
    r"(?P<scheme>\bbearer\s++)(?!auth|credential|required|realm)[\w.~+/=-]{8,}+"
    r"|(?<![\w-])eyJ[\w-]{8,}+\.[\w-]++(?:\.[\w-]*+)++"  # a signed or encrypted token
    r"|-----BEGIN [A-Z ]{0,40}PRIVATE KEY-----(?>[\s\S]*?(?=-----|\Z))(?:-----END [A-Z ]{0,40}-----)?"
    r"|(?<![a-z0-9])(?-i:A[KS]IA[0-9A-Z]{16}|AIza[\w-]{30,}+|SG\.[\w-]{16,}+\.[\w-]{16,}+)"  # AWS, Google, SendGrid
    rf"|(?<![a-z0-9])(?:{'|'.join(map(re.escape, _PREFIXES))})[\w-]{{8,}}+"
    rf"|(?<![a-z0-9])(?:{'|'.join(map(re.escape, _COMMON_PREFIXES))})(?=[a-z_-]{{0,40}}+\d)[\w-]{{20,}}+",
    re.IGNORECASE,
)
_IN_URL = re.compile(
    r"(?P<start>[?&](?:sig|(?:x-amz-|x-goog-)?signature)="
    r"|[?&]key=(?![\w%+=-]*+[/.]\w)"  # not the key of a file
    r"(?=[\w%+=-]{16}|[a-z]*+\d++[a-z])"  # not a short id, whose digits come last
    r"(?!(?-i:[a-z_-]++)(?![\w%+=]))"  # not plain words
    r"|/services/T\w{2,20}/B\w{2,20}/|/api/webhooks/\d{5,25}/|/bot\d{5,15}:)"  # Slack, Discord, Telegram
    r"(?:(?<==)[\w%+/=-]{8,}+|[\w-]{8,}+)",
    re.IGNORECASE,
)
_OPTION = re.compile(
    r"(?P<start>(?P<name>--(?<![\w-]--)[\w-]{1,64}+)(?:(?P<list>[\"'], ?[\"'])|(?P<quote> [\"'])| ))"
    r"(?!-|\[masked)(?(list)[^\"'\n]++|(?(quote)[^\"'\n]++|(?![a-z]++[.,:;]?(?!\S))[^\s\"']++))"  # not a plain word
)
"""An option and its value, in a command line or in the list of a command's arguments."""
_LOGIN = re.compile(
    r"[^\s/:@?#\"'\[]*+:"  # user, and a colon that begins no port
    r"(?!\d{1,5}+(?:[/?#\"'\s,;)\]}>]|\Z))"
    r"[^\s@]*+@(?:[^\s/@\"',;]*+@)*+"
)
"""User and password in a URL, after `://`."""
_CARD = re.compile(
    r"[2-6](?<![0-9A-Za-z.].)"
    r"(?!(?<=2)[01])"  # not a date and time
    r"(?!(?<=[/_-].)\d{12,13}(?!\d))"  # not an id of 13 or 14 digits in a path or a name
    r"(?:\d{3}([ -]?)\d{4}\1\d{4}\1\d{1,4}(?:\1\d{1,3})?|(?<=3)\d{3}([ -])\d{6}\2\d{5})(?![0-9A-Za-z])"
)
_DIGITS_DOUBLED = (0, 2, 4, 6, 8, 1, 3, 5, 7, 9)

_SIGN = re.compile(r"(=[=>]?+|:=?+(?!:|//))\s{0,4}+")
"""The separator of a name and its value: `password=x`, `"apiKey": "x"`, `DB_PASSWORD => x`."""
_NAME_CHARACTERS = f"{string.ascii_letters}{string.digits}_-"
_MAX_NAME = 100
_QUOTED = r"[bru]{0,2}+(?:\"(?:[^\"\\\n]|\\.)*+\"?+|'(?:[^'\\\n]|\\.)*+'?+|(?<!\\)\\++[\"'][^\"'\n]*+[\"']?+)"
"""The lookbehind keeps a search linear: it reads a run of backslashes only from its start."""
_NESTED = r"[\[{(](?:[^][{}()\n]|[\[{(][^][{}()\n]*+[\]})])*+[\]})]?+"
_QUOTED_VALUE = re.compile(_QUOTED, re.IGNORECASE)
_VALUE = re.compile(rf"{re.escape(MASK)}|{_QUOTED}|(?:{_NESTED}|[^\s,;&])++", re.IGNORECASE)
_CONTAINER_START = re.compile(rf"(?!{re.escape(MASK)})(?:frozendict\()?[\[{{]")
_INTERPOLATION = re.compile(rf"(?<=\bInterpolation\()(?:{_QUOTED}|(?:{_NESTED}|[^,\n])++)")
"""A value in the text of a t-string. It stands apart from its name, so each one counts as a secret."""
_T_STRING = re.compile(r"\bTemplate\(|\bInterpolation\(\s*\\*['\"]|['\"],\s+(?:None|'[ars]'),\s+['\"]")
"""The start of a t-string, of an interpolated string, or the last fields of an interpolation."""
_REST_OF_VALUE = re.compile(rf"(?:{_NESTED}|[^\s,;&])++")
_STRING_OR_BRACKET = re.compile(rf"{_QUOTED}|(?P<open>[\[{{(])|(?P<close>[\]}})])")
_HEADERS = ("authorization", "cookie")
_HEADER_VALUE = re.compile(r"[^\n\"']++")
"""The value of these headers is the rest of the line."""
_PROSE = re.compile(
    r"(?:expired|invalid|malformed|missing|required|revoked|unknown|unauthori[sz]ed|forbidden|denied|wrong|incorrect"
    r"|too|not|no|must|is)\b|[a-z']++[ ]++[a-z']++(?![\w-]|[ ]?[:=])",
    re.IGNORECASE,
)
"""Matches a sentence after `name: `, as in `invalid token: not enough segments`."""
_ERROR_NAMES = ("error", "exception", "warning")
_NO_SECRETS: Mapping[str, Any] = {"none": None, "null": None, "true": True, "false": False, "''": "", '""': ""}

_FRAME = re.compile(r'^[ |]*+File "[^"\n]*+", line \d++[^\n]*+\n(?P<source>[^\n]*+)', re.MULTILINE)
"""A frame of a traceback with its source line. In source code, only literals can be secrets."""


def redact(_logger: Any, _method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Masks the secrets in a log line. A structlog processor."""
    for name, value in event.items():
        if _hides_values(name):
            event[name] = _redacted(name, value, 0)
        elif type(value) is str and len(value) <= _SHORT_FIELD:
            event[name] = _redacted_short_text(value)
        elif type(value) not in _PLAIN:
            event[name] = _redacted(name, value, 0)
    return event


@lru_cache(4096)
def _hides_values(name: str) -> bool:
    is_secret_name, _ = _classify_name(name)
    return is_secret_name or name.lower() in _CONTENT


def redacted_text(text: str) -> str:
    """Returns the text with passwords, tokens, private keys and card numbers masked."""
    if _ID.fullmatch(text):
        return text
    if "Interpolation(" in text and _T_STRING.search(text):
        text = _INTERPOLATION.sub(MASK, text)
    if "://" in text:
        scheme, *addresses = text.split("://")
        text = "://".join([scheme, *map(_without_login, addresses)])
    if len(text) <= _MAX_CHECKED_BY_LINE and not any(map(_may_have_secret, text.split("\n"))):
        return text
    folded = text.casefold()
    if any(sign in folded for sign in _SIGNS):  # in a long text, this is faster than `_ANY_SIGN`
        text = _BASIC.sub(lambda found: found["scheme"] + MASK if _is_basic_secret(found["token"]) else found[0], text)
        text = _BY_LOOK.sub(lambda found: f"{found['scheme'] or ''}{MASK}", text)
    text = _IN_URL.sub(rf"\g<start>{MASK}", text)
    text = _OPTION.sub(lambda found: found["start"] + MASK if _is_secret_option(found["name"]) else found[0], text)
    text = _CARD.sub(lambda found: MASK if _is_card(found[0]) else found[0], text)
    if "=" not in text and ":" not in text:
        return text
    parts: list[str] = []
    place = 0
    for frame in _FRAME.finditer(text):
        source = frame["source"]
        if '"' in source or "'" in source:
            source = _without_named(source, is_source=True)
        parts += _without_named(text[place : frame.start()]), text[frame.start() : frame.start("source")], source
        place = frame.end()
    return "".join([*parts, _without_named(text[place:])])


_redacted_short_text = lru_cache(512)(redacted_text)
"""Cached, because most fields repeat from line to line."""


def mask_error(error: Exception, kinds: tuple[type[Exception], ...], mask: Callable[[str], str]) -> None:
    """Changes the messages of a library's exception and of its causes, which tracebacks show too.

    Only exceptions of these `kinds` change, because the chain can end in one that the caller is handling.
    """
    seen: set[int] = set()
    current: BaseException | None = error
    while current is not None and id(current) not in seen:
        seen.add(id(current))
        if isinstance(current, kinds):
            current.args = tuple(mask(arg) if isinstance(arg, str) else arg for arg in current.args)
        current = current.__cause__ or current.__context__


def redact_and_cut(text: str, max_bytes: int, *, keep_end: bool = False) -> str:
    """Returns the text with secrets masked, cut to `max_bytes` of UTF-8."""
    # Mask before cutting: a part of a secret may not be recognised.
    return _redacted_and_cut(text[-_MAX_READ:] if keep_end else text[:_MAX_READ], max_bytes, keep_end)


@lru_cache(32)
def _redacted_and_cut(text: str, max_bytes: int, keep_end: bool) -> str:
    """Cached, because many jobs fail with the same message and traceback."""
    return truncate(redacted_text(text), max_bytes, keep_end=keep_end)


def _redacted(name: str, value: Any, depth: int) -> Any:
    if is_secret(name, value):
        return MASK
    if name.lower() in _CONTENT:
        return LEFT_OUT
    if isinstance(value, str):
        return redacted_text(value)
    if isinstance(value, bytes) or depth >= _DEEPEST:
        return LEFT_OUT
    if isinstance(value, _PLAIN):
        return value
    if isinstance(value, Mapping):
        return {str(key): _redacted(str(key), item, depth + 1) for key, item in value.items()}
    if isinstance(value, list | tuple | set | frozenset):
        return [_redacted(item_name("", previous), item, depth + 1) for previous, item in pairwise([None, *value])]
    return redacted_text(str(value))


@lru_cache(1024)
def _may_have_secret(line: str) -> bool:
    """Cached, because tracebacks with different messages share all their other lines."""
    for sign in _SIGN.finditer(line):
        before, name = _name_before(sign)
        if not before or is_secret(name, MASK):  # the name may stand on the line above
            return True
    return bool(_ANY_SIGN.search(line.casefold()) or _CARD.search(line) or _IN_URL.search(line) or "--" in line)


def _without_login(address: str) -> str:
    found = _LOGIN.match(address)
    return f"{MASK}@{address[found.end() :]}" if found else address


def _is_basic_secret(token: str) -> bool:
    """Some services take an API key in place of a login. Unlike a word, it has a long run of letters with digits."""
    start = _BASE64.match(token)
    return bool(start and _is_login(start[0])) or not all(run.isalpha() for run in _LONG_RUN.findall(token))


def _is_login(encoded: str) -> bool:
    """Returns whether Base64 decodes to `user:password`. It may be cut off, or have a few letters of Latin-1."""
    complete = encoded[:-1] if len(encoded) % 4 == 1 else encoded
    login = base64.b64decode(complete, padded=False).decode(errors="replace").rstrip("\r\n")
    return ":" in login and login.isprintable() and login.count("\N{REPLACEMENT CHARACTER}") * 8 <= len(login)


def _is_card(text: str) -> bool:
    """Returns whether the digits are a valid card number (Luhn algorithm)."""
    digits = [int(character) for character in reversed(text) if character.isdigit()]
    return len(digits) >= 13 and (sum(digits[::2]) + sum(_DIGITS_DOUBLED[digit] for digit in digits[1::2])) % 10 == 0


def _without_named(text: str, *, is_source: bool = False) -> str:
    """Returns the text with the values of names such as `password` masked."""
    parts: list[str] = []
    place = 0
    is_balanced = True
    for sign in _SIGN.finditer(text):
        if sign.start() < place:
            continue  # inside a masked value
        before, name = _name_before(sign, place)
        if not is_secret(name, MASK):
            continue
        start = sign.end()
        pattern: re.Pattern[str] | None = _VALUE
        if is_source:
            pattern = _QUOTED_VALUE
        elif sign[1] == ":" and not before.endswith(("'", '"')):
            pattern = _choose_pattern_in_prose(name.lower(), text, start)
        end = None
        if pattern is _VALUE and is_balanced and (container := _CONTAINER_START.match(text, start)):
            end = _find_container_end(text, container.end() - 1)
            # Reading to the end of the text for each open bracket would take quadratic time.
            is_balanced = end is not None
        if end is None and pattern and (value := pattern.match(text, start)) and is_secret(name, _read(value[0])):
            end = value.end()
        if end is not None:
            parts += text[place:start], MASK
            place = end
    return "".join([*parts, text[place:]]) if parts else text


def _find_container_end(text: str, start: int) -> int | None:
    """Returns the end of a list or an object, of JSON or Python, on any number of lines. None if it stays open."""
    depth = 0
    for token in _STRING_OR_BRACKET.finditer(text, start):
        depth += bool(token["open"]) - bool(token["close"])
        if not depth:
            is_closed = text[start] + token[0] in ("[]", "{}")  # a cut-off value can be followed by any bracket
            return (_REST_OF_VALUE.match(text, token.end()) or token).end() if is_closed else None
    return None


def _name_before(sign: re.Match[str], start: int = 0) -> tuple[str, str]:
    """Returns the text in front of a separator, and the name at its end."""
    before = sign.string[max(start, sign.start() - _MAX_NAME) : sign.start()].rstrip()
    word = before.rstrip("\\\"')")
    return before, word[len(word.rstrip(_NAME_CHARACTERS)) :]


def _choose_pattern_in_prose(name: str, text: str, start: int) -> re.Pattern[str] | None:
    """Returns the pattern of the value after `name: `, or None if a sentence follows."""
    if name.endswith(_HEADERS):
        return _HEADER_VALUE
    if name.endswith(_ERROR_NAMES) or _PROSE.match(text, start):
        return None
    return _VALUE


def _read(value: str) -> Any:
    """Converts a value in a text for `is_secret`, which ignores None, booleans and counts of tokens."""
    word = value.rstrip(")]}.").lower()
    return 0 if word.isdecimal() else _NO_SECRETS.get(word, value)
