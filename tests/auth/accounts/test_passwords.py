"""Password checks: right, wrong, nobody's, too long, and too many at once."""

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest
from argon2 import extract_parameters

from leaseforge_auth.accounts.passwords import MAX_PASSWORD_BYTES, Passwords, is_encoded_hash, password_problem
from leaseforge_auth.errors import TooBusy


@pytest.fixture
async def passwords() -> AsyncIterator[Passwords]:
    made = Passwords()
    yield made
    made.close()


@pytest.mark.usefixtures("real_hash_cost")
async def test_a_hash_costs_64_mib_and_three_passes(passwords: Passwords) -> None:
    assert (await passwords.hash("correct horse")).startswith("$argon2id$v=19$m=65536,t=3,p=1$")


async def test_a_password_fits_its_hash_also_as_a_settings_file_spells_it(passwords: Passwords) -> None:
    encoded = await passwords.hash("correct horse")

    assert await passwords.verify(encoded, "correct horse")
    assert await passwords.verify(encoded, '\ufeff"correct horse"\r')
    assert not await passwords.verify(encoded, "Correct horse")


@pytest.mark.slow
@pytest.mark.usefixtures("real_hash_cost")
async def test_a_check_for_nobody_does_the_same_work_and_fails(passwords: Passwords) -> None:
    encoded = await passwords.hash("correct horse")

    assert not await passwords.verify(None, "correct horse")
    assert extract_parameters(passwords._dummy_hash) == extract_parameters(encoded)


async def test_passwords_beyond_the_limit_are_wrong_without_being_hashed(passwords: Passwords) -> None:
    encoded = await passwords.hash("x" * MAX_PASSWORD_BYTES)

    assert await passwords.verify(encoded, "x" * MAX_PASSWORD_BYTES)
    assert not await passwords.verify(encoded, "x" * (MAX_PASSWORD_BYTES + 1))


async def test_a_stored_hash_that_cannot_be_read_fits_nothing(passwords: Passwords) -> None:
    assert not await passwords.verify("plain text", "plain text")


async def test_half_a_surrogate_pair_is_a_wrong_password_and_no_crash(passwords: Passwords) -> None:
    assert not await passwords.verify(await passwords.hash("correct horse"), "\ud800")


async def test_too_many_checks_at_once_are_refused_and_the_pool_recovers() -> None:
    passwords = Passwords(threads=1, max_waiting=1)

    answers = await asyncio.gather(*(passwords.verify(None, "x") for _ in range(5)), return_exceptions=True)

    assert sum(isinstance(answer, TooBusy) for answer in answers) == 3
    assert await passwords.verify(None, "x") is False
    passwords.close()


async def test_a_caller_that_goes_away_still_counts_until_its_check_is_done(monkeypatch) -> None:
    may_end = threading.Event()
    monkeypatch.setattr("argon2.PasswordHasher.verify", lambda *_: may_end.wait(30))
    passwords = Passwords(threads=1, max_waiting=0)
    impatient = asyncio.create_task(passwords.verify(None, "x"))
    await asyncio.sleep(0)
    impatient.cancel()
    with pytest.raises(asyncio.CancelledError):
        await impatient

    with pytest.raises(TooBusy):
        await passwords.verify(None, "x")

    may_end.set()
    passwords.close()


@pytest.mark.parametrize(
    "password",
    [
        *("password", "12345678", "Passw0rd!", "P@ssw0rd123", "qwertyuiop", "1qaz2wsx", "iloveyou", "aaaaaaaa"),
        *("20240101", "Summer2024!", "letmein1", "adminadmin", "michael1987", "leaseforge1", "!@#$%^&*", "abcd1234"),
        *("1q2w3e4r5t6y", "p0o9i8u7y6t5"),
        *("ada.lovelace", "lovelace", "AdaLovelace1815"),
    ],
)
def test_passwords_that_are_easy_to_guess_are_refused_with_advice(password: str) -> None:
    assert "too easy to guess" in (password_problem(password, "ada.lovelace@example.com") or "")


@pytest.mark.parametrize(
    ("password", "rule"),
    [
        ("abababab", "at least 5 different characters"),
        ("73918264", "add letters, or use at least 12 characters"),
        ("1qaz2wsx", "a pattern on the keyboard"),
        ("green-Falcon-77", "only one or two common words"),
    ],
)
def test_a_refusal_names_the_broken_rule(password: str, rule: str) -> None:
    assert rule in (password_problem(password) or "")


@pytest.mark.parametrize(
    "password",
    [
        "correct horse battery",
        "vK3$tq9-Lm",
        "Umbrella-Tractor-9",
        "4815 1623 4211 7777",
        "summer 4815-1623-42",
        "xqzvk-summer",
        "пароль и ещё слова",
    ],
)
def test_other_passwords_are_taken(password: str) -> None:
    assert password_problem(password, "ada") is None


def test_only_argon2id_hashes_are_taken_from_settings() -> None:
    assert is_encoded_hash(
        "$argon2id$v=19$m=65536,t=3,p=1$c2FsdHNhbHRzYWx0c2FsdA$aGFzaGhhc2hoYXNoaGFzaGhhc2hoYXNoaGFzaGhhc2g"
    )
    assert not is_encoded_hash("$argon2i$v=19$m=65536,t=3,p=1$c2FsdHNhbHRzYWx0c2FsdA$aGFzaGhhc2hoYXNoaGFzaA")
    assert not is_encoded_hash("correct horse")


@pytest.mark.parametrize(("stored", "typed"), [("\xa0", " "), (" ", "\xa0"), ("\u202f", "\u202f")])
async def test_a_no_break_space_matches_a_space(stored, typed):
    passwords = Passwords()
    try:
        assert await passwords.verify(await passwords.hash(f"violet{stored}ladder"), f"violet{typed}ladder")
    finally:
        passwords.close()


async def test_a_password_beyond_the_limit_can_neither_be_set_nor_used(passwords: Passwords) -> None:
    too_long = "correct horse battery".ljust(MAX_PASSWORD_BYTES + 1, "x")

    assert "at most 1,024 bytes" in (password_problem(too_long) or "")
    assert not await passwords.verify(await passwords.hash(too_long), too_long)


def test_a_password_in_another_alphabet_is_not_taken_for_a_username_without_letters() -> None:
    assert password_problem("жёлтыйщи", "4711") is None
