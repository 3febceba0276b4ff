"""Settings from the environment: every problem at once, and no secret in any text of ours."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from leaseforge.common.config import (
    EngineSettings,
    boolean,
    declared_settings,
    host_and_port,
    one_of,
    read_settings,
    seconds,
    setting,
    whole_number,
)
from leaseforge.common.sockets import find_all_interfaces
from leaseforge.model.errors import SettingsError


@dataclass(frozen=True, slots=True)
class Sample:
    name: str = setting("SAMPLE_NAME", help="who")
    slots: int = setting("SAMPLE_SLOTS", default=4, parse=whole_number(1, 10), help="how many")
    pause_s: float = setting("SAMPLE_PAUSE", default=1.5, parse=seconds(0, 3600), help="how long")
    word: str = setting("SAMPLE_WORD", default="", help="the key", secret=True)


def test_unset_variables_use_defaults() -> None:
    sample = read_settings(Sample, {"SAMPLE_NAME": "ada", "SAMPLE_SLOTS": ""})

    assert sample == Sample("ada", 4, 1.5, "")


def test_all_invalid_variables_are_reported_by_name() -> None:
    with pytest.raises(SettingsError) as refused:
        read_settings(Sample, {"SAMPLE_SLOTS": "eleven", "SAMPLE_PAUSE": "-1"})

    assert [problem.field for problem in refused.value.problems] == ["SAMPLE_NAME", "SAMPLE_SLOTS", "SAMPLE_PAUSE"]
    assert "is required: who" in str(refused.value)


def test_a_secret_is_read_from_a_file_and_never_shown(tmp_path: Path) -> None:
    file = tmp_path / "word"
    file.write_text("open sesame\n")

    sample = read_settings(Sample, {"SAMPLE_NAME": "ada", "SAMPLE_WORD_FILE": str(file)})

    assert sample.word == "open sesame"
    assert "sesame" not in repr(sample)


@pytest.mark.parametrize(
    "environ",
    [
        {"SAMPLE_NAME": "ada", "SAMPLE_WORD_FILE": "/no/such/file"},
        {"SAMPLE_NAME": "ada", "SAMPLE_WORD": "x", "SAMPLE_WORD_FILE": "/etc/hostname"},
    ],
    ids=["missing", "twice"],
)
def test_an_unreadable_secret_is_an_error(environ: dict[str, str]) -> None:
    with pytest.raises(SettingsError, match="SAMPLE_WORD"):
        read_settings(Sample, environ)


@pytest.mark.parametrize(
    ("text", "value"), [("30", 30.0), ("1.5", 1.5), ("2m", 120.0), ("1h", 3600.0), (" 5s ", 5.0), ("0", 0.0)]
)
def test_seconds_may_have_a_unit(text: str, value: float) -> None:
    assert seconds(0, 3600)(text) == value


@pytest.mark.parametrize("text", ["", "x", "s", "2h", "-1", "nan", "inf", "1 2", "1w"])
def test_other_seconds_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="must be a duration from 0 s to 1 h, such as 15 min"):
        seconds(0, 3600)(text)


@pytest.mark.parametrize("text", ["", "x", "1.0", "0", "11", "--5", "1e1"])
def test_other_whole_numbers_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="must be a whole number from 1 to 10"):
        whole_number(1, 10)(text)


def test_words_flags_and_addresses() -> None:
    assert [boolean(text) for text in ("1", "Yes", "off", " false ")] == [True, True, False, False]
    assert one_of("a", "b")("b") == "b"
    assert host_and_port("127.0.0.1:80") == ("127.0.0.1", 80)
    assert host_and_port("[::1]:80") == ("::1", 80)
    assert host_and_port(":80") == (find_all_interfaces(), 80)
    for parse, text in (
        (boolean, "maybe"),
        (one_of("a"), "c"),
        (host_and_port, "80:x"),
        (host_and_port, "h:70000"),
        (host_and_port, "h"),
    ):
        with pytest.raises(ValueError, match="must be"):
            parse(text)


def test_an_invalid_redis_url_is_reported_without_its_password() -> None:
    with pytest.raises(SettingsError) as refused:
        read_settings(EngineSettings, {"LEASEFORGE_REDIS_URL": "http://:secret-word@cache"})

    assert "LEASEFORGE_REDIS_URL" in str(refused.value)
    assert "secret-word" not in str(refused.value)
    assert "secret-word" not in repr(
        read_settings(EngineSettings, {"LEASEFORGE_REDIS_URL": "rediss://:secret-word@cache"})
    )


def test_every_setting_says_what_it_is_for() -> None:
    settings = declared_settings(EngineSettings)

    assert "redis_url" in settings
    assert all(known.help and known.env.startswith("LEASEFORGE_") for known in settings.values())


@pytest.mark.parametrize("form", ["{}\r", " {} ", '"{}"', "'{}'\r", "\u201c{}\u201d", "\ufeff{}"])
def test_spaces_and_quotes_around_a_value_are_ignored(form: str) -> None:
    values = {"SAMPLE_NAME": "a b", "SAMPLE_SLOTS": "", "SAMPLE_PAUSE": "1 Min", "SAMPLE_WORD": "x"}

    assert read_settings(Sample, {name: form.format(text) for name, text in values.items()}) == Sample(
        "a b", 4, 60, "x"
    )


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_a_secret_file_may_have_any_unicode_encoding(tmp_path: Path, encoding: str) -> None:
    (tmp_path / "word").write_bytes("s\u00e9same\r\n".encode(encoding))

    assert read_settings(Sample, {"SAMPLE_NAME": "a", "SAMPLE_WORD_FILE": f'"{tmp_path}/word"'}).word == "s\u00e9same"


@pytest.mark.parametrize(
    ("content", "cause"), [(b"s\xe9same", "save it as UTF-8"), (b"x" * 2**21, "1 MiB")], ids=["latin-1", "large"]
)
def test_an_unreadable_secret_file_names_the_cause(tmp_path: Path, content: bytes, cause: str) -> None:
    (tmp_path / "word").write_bytes(content)

    with pytest.raises(SettingsError, match=cause):
        read_settings(Sample, {"SAMPLE_NAME": "a", "SAMPLE_WORD_FILE": str(tmp_path / "word")})


def test_a_choice_may_have_capitals() -> None:
    assert one_of("json", "text")("JSON") == "json"
