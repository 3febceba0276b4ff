"""The console scans JSON as text. On generated input, it agrees with the parser of the standard library."""

import json
from decimal import Decimal

import pytest

from leaseforge.common.redaction import MASK, is_secret
from leaseforge_console.formatting.json_tokens import tokens
from leaseforge_console.formatting.payloads import reveal, show
from leaseforge_console.job_detail.downloads import as_file
from leaseforge_console.job_detail.json_text import compact, find_json_error, pretty, restored, with_markers
from tests.support.generated_json import SECRET, draw_documents
from tests.support.secret_values import HARMLESS, SECRETS

JSON = "application/json"


@pytest.fixture
def documents(chance):
    return draw_documents(chance)


def parse(text, read_members=tuple):
    """An object becomes a tuple of its members, which keeps repeated names. Numbers keep their digits."""
    return repr(json.loads(text, object_pairs_hook=read_members, parse_float=Decimal))


def mask_members(members):
    return tuple((name, MASK if is_secret(name, value) else value) for name, value in members)


def test_formatting_keeps_every_name_and_value(documents):
    for text in documents:
        assert parse(compact(text)) == parse(text)
        assert parse(pretty(text)) == parse(text)
        assert parse(reveal(text.encode(), JSON).text) == parse(text)


def test_the_layout_is_that_of_the_standard_library(documents):
    for value in map(json.loads, documents):
        text = json.dumps(value, indent="\t", separators=(" , ", " : "))

        assert pretty(text) == json.dumps(value, indent=2)
        assert compact(text) == json.dumps(value, separators=(",", ":"))


def test_a_skipped_container_ends_where_the_parser_ends_it(documents):
    text = "[" + ",".join(f"[{document}]" for document in documents) + "]"

    skipped = [token for token in tokens(text, should_skip=lambda _, depth: depth == 1) if token.kind == "skipped"]

    assert len(skipped) == len(documents)
    assert [token.end for token in skipped] == [
        json.JSONDecoder().raw_decode(text, token.start)[1] for token in skipped
    ]


def test_pages_and_files_mask_the_secrets_and_nothing_else(documents):
    for text in documents:
        expected = parse(text, mask_members)

        assert parse(show(text.encode(), JSON).text) == expected, text
        assert parse(as_file(text.encode(), JSON, job_id="1", part="payload").content) == expected, text


def test_the_editor_hides_each_secret_and_puts_it_back(documents):
    for text in documents:
        marked, secrets = with_markers(text)
        saved, fault = restored(pretty(marked), secrets)

        assert SECRET not in parse(marked)
        assert fault is None, text
        assert parse(saved) == parse(text)


def is_valid(text):
    """Half of a character is an error too: it has no UTF-8."""
    try:
        json.dumps(json.loads(text, object_pairs_hook=list), ensure_ascii=False).encode()
    except ValueError:
        return False
    return True


def test_a_typo_is_an_error_exactly_if_the_parser_refuses_it(documents, chance):
    for text in documents:
        place = chance.randrange(len(text))
        typed = text[:place] + chance.choice(["", *'[]{}",:\\ 0']) + text[place + chance.randrange(2) :]

        assert (find_json_error(typed) is None) is is_valid(typed), typed


def test_half_a_character_is_named_exactly_if_the_parser_finds_one(chance):
    for _ in range(300):
        text = '"' + "".join(chance.choices((r"\ud83d", r"\uDE00", r"\\", "ud83d", r"\u0041"), k=3)) + '"'

        assert ("half of a character" not in str(find_json_error(text))) is is_valid(text), text


@pytest.mark.parametrize(("value", "masked"), [*SECRETS, *zip(HARMLESS, HARMLESS, strict=True)])
def test_the_page_the_file_and_the_editor_mask_as_the_api_does(value, masked):
    text = json.dumps(value)
    marked, secrets = with_markers(text)

    assert json.loads(show(text.encode(), JSON).text) == masked
    assert json.loads(as_file(text.encode(), JSON, job_id="1", part="payload").content) == masked
    assert (SECRET in marked, bool(secrets)) == (False, value != masked)
    assert json.loads(restored(pretty(marked), secrets)[0]) == value


@pytest.mark.parametrize("start", ["x" * 1985, "token=" + "x" * 7975])
def test_the_cut_of_a_long_string_shows_no_part_of_a_secret(start):
    content = json.dumps(f"{start} redis://:hunter2hunter2@db {'y' * 9000}").encode()

    assert "hun" not in show(content, JSON).text
