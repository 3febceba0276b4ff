"""Decides which errors belong to one group, so that an operator sees 3 causes instead of 3,000 jobs.

Operators retry whole groups. Merging two bugs is therefore worse than splitting one.
"""

import re
from functools import lru_cache
from hashlib import sha256

from leaseforge.common.text import first_line

_QUOTED = re.compile(r"""(?<!\w)[bu]?(['"])(.*?)\1(?!\w)""")
_NAME = re.compile(r"[A-Za-z_][\w.]{0,62}")
_BEFORE_NAME = ("for key ", "column ", "constraint ", "table ", "attribute ")
_ERRORS_ABOUT_NAMES = frozenset(
    {"KeyError", "AttributeError", "NameError", "UnboundLocalError", "ImportError", "ModuleNotFoundError", "TypeError"}
)
_SENTENCE_WORDS = 4
_VARYING = re.compile(
    r"""
    (?<!\w) (?:                                                      # only where a word can start:
        (?P<kept> (?i:status|code|http|errno)[ :=]{1,2}\d{1,3}\b | (?:constraint|column)\ [A-Za-z_]\w* )
      | (?<![.+-])[\w.+-]++@[\w-]+(?:\.[\w-]+)+                      # mail address
      | 0x[0-9a-fA-F]+\b
      | [a-z]{2,5}_(?=\w*[A-Z])[A-Za-z0-9]{8,}\b                     # id with a prefix: req_AbCdEfGh
    )
    | [0-9a-fA-F]{8}-(?:[0-9a-fA-F]{4}-){3}[0-9a-fA-F]{12}           # UUID
    | /[^\s/'"(),]+(?:/[^\s/'"(),]+)+/?                              # path, also of a URL
    | \b(?=\w{8})\w*\d\w*                                            # long word with a digit: id, hash, token
    | \d+(?:[.,:]\d+)*
    """,
    re.VERBOSE,
)


@lru_cache(256)
def fingerprint(job_type: str, kind: str, message: str, frame: str = "") -> str:
    """Returns the key of an error's group. `frame` is `module:function:line`.

    The first 8 hex digits stand for the origin: job type, error kind and function. The line is left out, because
    deployments move lines. The last 8 stand for the folded message.
    """
    function = frame.rpartition(":")[0]
    return _digest(f"{job_type}\n{kind}\n{function}") + _digest(_fold(kind, first_line(message)))


def _fold(kind: str, line: str) -> str:
    """Replaces the parts of a message that differ from job to job. Status codes and SQL names stay."""
    return _VARYING.sub(lambda match: match["kept"] or "…", _fold_quoted(kind, line))


def _fold_quoted(kind: str, line: str) -> str:
    def replace(match: re.Match[str]) -> str:
        quote, text = match.groups()
        if len(text.split()) >= _SENTENCE_WORDS:  # drivers and HTTP clients quote the message of their server
            return _fold_quoted(kind, text)
        expects_name = kind in _ERRORS_ABOUT_NAMES or quote == '"' or line.endswith(_BEFORE_NAME, 0, match.start())
        return text if expects_name and _NAME.fullmatch(text) else "…"

    return _QUOTED.sub(replace, line)


@lru_cache(256)
def _digest(text: str) -> str:
    return sha256(text.encode("utf-8", "replace")).hexdigest()[:8]
