"""Password hashing with argon2id. A small thread pool keeps many logins from blocking the server."""

import asyncio
import base64
import re
import secrets
import string
import unicodedata
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import lru_cache
from importlib.resources import files

from argon2 import PasswordHasher, Type, extract_parameters
from argon2.exceptions import InvalidHashError, VerificationError
from argon2.low_level import ARGON2_VERSION

from leaseforge.common.typed_text import unquote
from leaseforge_auth.errors import TooBusy

MAX_PASSWORD_BYTES = 1024
MIN_PASSWORD_CHARACTERS = 8
# The low-memory option of RFC 9106 (64 MiB, three passes), but with one lane: two parallel checks then use two cores,
# not eight.
TIME_COST = 3
MEMORY_COST_KIB = 64 * 1024
PARALLELISM = 1
SALT_BYTES = 16
HASH_BYTES = 32
THREADS = 2
MAX_WAITING = 16

_DECORATION = string.digits + string.punctuation + " "
_LOOKALIKES = str.maketrans("01345789@$!", "oieastbgasi")
_WALKS = (
    "1qaz2wsx3edc4rfv5tgb6yhn",
    "1q2w3e4r5t6y7u8i9o0p",
    "q1w2e3r4t5y6u7i8o9p0",
    "zaq12wsxcde34rfv",
    "1a2b3c4d5e6f7g8h",
)
_PATTERNS = (*_WALKS, *(walk[::-1] for walk in _WALKS))


class Passwords:
    """Hashes and checks passwords, two at a time. Raises TooBusy if too many are waiting."""

    def __init__(self, *, threads: int = THREADS, max_waiting: int = MAX_WAITING) -> None:
        self._hasher = PasswordHasher(
            time_cost=TIME_COST,
            memory_cost=MEMORY_COST_KIB,
            parallelism=PARALLELISM,
            hash_len=HASH_BYTES,
            salt_len=SALT_BYTES,
        )
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="passwords")
        self._limit = threads + max_waiting
        self._pending = 0
        self._dummy_hash = _make_dummy_hash()

    async def hash(self, password: str) -> str:
        """Returns the encoded argon2id hash of a password."""
        return await self._run(lambda: self._hasher.hash(_as_bytes(_standard_form(password))))

    async def verify(self, encoded: str | None, password: str) -> bool:
        """Returns whether the password matches. Pass None for an unknown account: it takes the same time.

        Keyboards send accents composed or decomposed, and a stored hash may be of either form. Passwords from the
        settings are stored without surrounding spaces and quotes.
        """
        if len(_as_bytes(password)) > MAX_PASSWORD_BYTES:
            return False
        clean = unquote(password)
        normalized = (unicodedata.normalize(form, text) for text in (password, clean) for form in ("NFC", "NFD"))
        forms = dict.fromkeys((_standard_form(password), password, *normalized, _standard_form(clean)))
        stored = encoded or self._dummy_hash
        is_match = await self._run(lambda: any(self._matches(stored, _as_bytes(form)) for form in forms))
        return is_match and encoded is not None

    def close(self) -> None:
        """Stops the thread pool. Running checks finish in the background."""
        self._pool.shutdown(wait=False, cancel_futures=True)

    def _matches(self, encoded: str, password: bytes) -> bool:
        try:
            return self._hasher.verify(encoded, password)
        except VerificationError, InvalidHashError:
            return False

    async def _run[Result](self, work: Callable[[], Result]) -> Result:
        if self._pending >= self._limit:
            raise TooBusy
        self._pending += 1
        future = asyncio.get_running_loop().run_in_executor(self._pool, work)
        # Counted until the thread finishes, because a cancelled request still uses the CPU.
        future.add_done_callback(lambda _: self._finished())
        return await asyncio.shield(future)

    def _finished(self) -> None:
        self._pending -= 1


def _standard_form(password: str) -> str:
    """Composes accents and replaces other kinds of spaces, such as a pasted no-break space (RFC 8265)."""
    return unicodedata.normalize("NFC", "".join(" " if unicodedata.category(c) == "Zs" else c for c in password))


def password_problem(password: str, username: str = "") -> str | None:
    """Returns why a new password is not accepted, or None if it is."""
    if len(password) < MIN_PASSWORD_CHARACTERS or len(_as_bytes(password)) > MAX_PASSWORD_BYTES:
        return f"must have at least {MIN_PASSWORD_CHARACTERS} characters and at most {MAX_PASSWORD_BYTES:,} bytes"
    weakness = _find_weakness(password.casefold(), username.casefold())
    return weakness and f"is too easy to guess: {weakness}"


def _find_weakness(password: str, username: str) -> str | None:
    if len(set(password)) < 5:
        return "use at least 5 different characters"
    if len(password) < 12 and not any(character.isalpha() for character in password):
        return "add letters, or use at least 12 characters"
    if any(password in pattern for pattern in _PATTERNS):
        return "it follows a pattern on the keyboard"
    if _has_only_common_words(password, username):
        return "it has only one or two common words or parts of the username, so add another word"
    return None


def _has_only_common_words(password: str, username: str) -> bool:
    """Finds one or two common words or parts of the username, with up to 8 other characters."""
    words = _common_words() | {_letters(username), *re.findall("[a-z]{3,}", username)}
    core = password.strip(_DECORATION)
    for text in (_letters(password), _letters(core.translate(_LOOKALIKES))):
        if text and len(password) - len(text) <= 8:
            splits = range(3, len(text) - 2)
            if text in words or any(text[:i] in words and text[i:] in words for i in splits):
                return True
    return False


def _letters(text: str) -> str:
    return re.sub("[^a-z]", "", text)


@lru_cache(1)
def _common_words() -> frozenset[str]:
    """Reads the words that most common passwords consist of, besides digits and punctuation."""
    return frozenset((files("leaseforge_auth") / "common_words.txt").read_text("ascii").split())


def is_encoded_hash(text: str) -> bool:
    """Returns whether the text is a valid argon2id hash."""
    try:
        return extract_parameters(text).type is Type.ID
    except InvalidHashError:
        return False


def _as_bytes(password: str) -> bytes:
    # JSON strings may contain half a surrogate pair. That must be a wrong password, not an error.
    return password.encode("utf-8", "surrogatepass")


def _make_dummy_hash() -> str:
    """Returns a valid hash that no known password matches. Checking it takes as long as a real one."""
    salt, digest = (
        base64.b64encode(secrets.token_bytes(size)).rstrip(b"=").decode() for size in (SALT_BYTES, HASH_BYTES)
    )
    cost = f"m={MEMORY_COST_KIB},t={TIME_COST},p={PARALLELISM}"
    return f"$argon2id$v={ARGON2_VERSION}${cost}${salt}${digest}"
