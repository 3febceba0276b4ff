"""What of a payload may be shown."""

import base64
import json
from contextlib import nullcontext

import msgspec
import pytest

from leaseforge.common.redaction import MASK, is_secret
from leaseforge.features.search.payloads import Payload
from leaseforge.model.errors import BadInput
from leaseforge_control.copied_masks import check_no_copied_mask, has_copied_mask
from leaseforge_control.jobs.arguments import find_words
from leaseforge_control.jobs.exported_job import ExportedJob, import_job
from leaseforge_control.masking import MaskedText, masked_json, masked_tag, masked_text, shown
from tests.support.generated_json import SECRET, draw_documents
from tests.support.secret_values import HARMLESS, SECRETS


def test_json_without_secrets_is_passed_on_byte_for_byte() -> None:
    content = b'{ "amount" : 1.10, "text": "\\u00e9", "big": 12345678901234567890 }'

    assert shown(content).json == content
    assert not shown(content).is_masked


@pytest.mark.parametrize(
    "name",
    ["password", "PASSWD", "db_password", "client-secret", "apiKey", "X-Api-Key", "access_token", "Authorization",
     "session_id", "card_number", "cvv", "private_key", "dsn", "PIN"],
)  # fmt: skip
def test_values_under_secret_looking_names_are_masked(name: str) -> None:
    content = msgspec.json.encode({"to": "ada", "deep": [{"list": [{name: "hunter2"}]}]})

    result = shown(content)

    assert result.is_masked
    assert result.json is not None
    assert b"hunter2" not in result.json
    assert msgspec.json.decode(result.json)["deep"][0]["list"][0][name] == MASK


def test_whole_objects_under_a_secret_looking_name_are_masked() -> None:
    result = shown(b'{"credentials": {"user": "ada", "value": "hunter2"}}')

    assert result.json == b'{"credentials":"[masked]"}'


@pytest.mark.parametrize("content", [b'{"max_tokens": 400}', b'{"password": null}', b'{"token": ""}', b'{"pinned": 1}'])
def test_a_value_that_only_looks_like_a_secret_stays(content: bytes) -> None:
    assert shown(content).json == content


@pytest.mark.parametrize(
    "content_type", ["application/json; charset=utf-8", "Application/JSON", "application/vnd.shop.order+json"]
)
def test_json_is_masked_under_any_json_content_type(content_type: str) -> None:
    result = shown(b'{"password": "hunter2"}', content_type)

    assert (result.json, result.base64, result.is_masked) == (b'{"password":"[masked]"}', None, True)


def test_bytes_that_are_no_json_are_shown_as_base64() -> None:
    for content, content_type in ((b"\x00\xff", "application/octet-stream"), (b"{broken", "application/json")):
        assert shown(content, content_type).base64 == base64.b64encode(content).decode()
        assert shown(content, content_type).json is None


def test_text_is_masked_as_error_texts_are() -> None:
    result = shown(b"from=ada&password=hunter2", "text/plain")

    assert result.is_masked
    assert base64.b64decode(result.base64 or "") == b"from=ada&password=[masked]"


def test_json_that_is_not_utf8_is_no_json() -> None:
    assert shown(b'"\xff"').json is None


def test_a_value_that_is_too_deep_to_search_for_secrets_is_not_shown() -> None:
    result = shown(b"[" * 100_000 + b"]" * 100_000)

    assert (result.json, result.base64, result.is_masked) == (None, None, True)


@pytest.mark.parametrize(
    "content",
    [
        b'{"password": "hunter2", "password": ""}',
        b'{"deep": [{"db": {"password": "hunter2"}, "db": 1}]}',
        b'{"password": {"old": "hunter2"}, "password": null}',
        b'{"url": ["postgres://app:hunter2@db"], "url": null}',
    ],
)
def test_a_duplicate_json_key_shows_only_the_checked_value(content: bytes) -> None:
    result = shown(content)

    assert result.is_masked
    assert result.json is not None
    assert b"hunter2" not in result.json


@pytest.mark.parametrize(
    "content",
    [
        b'{"password": "hunter2", "n": 1e400}',
        b'{"password": "hunter2", "n": ' + b"9" * 10_000 + b"}",
        b'{"password": "hunter2", "half": "\\ud800"}',
        '{"password": "hunter2"}'.encode("utf-16"),
        b'\xef\xbb\xbf{"password": "hunter2"}',
        b'{"password": "hunter2", "n": 1e400, "deep": ' + b"[" * 100_000 + b"]" * 100_000 + b"}",
    ],
    ids=["beyond-all-numbers", "very-long-number", "half-a-character", "utf-16", "byte-order-mark", "too-deep"],
)
def test_json_only_others_can_read_is_not_shown(content: bytes) -> None:
    result = shown(content)

    assert result.is_masked
    assert result.json is None
    assert result.base64 is None


def test_empty_content_shows_nothing() -> None:
    assert shown(None).json is None


def test_masking_rounds_no_number() -> None:
    content = b'{"amount":0.12345678901234567890123,"token_ratio":0.5,"password":"x"}'

    assert shown(content).json == content.replace(b'"x"', b'"[masked]"')


def test_generated_json_is_masked_as_a_plain_parser_masks_it(chance) -> None:
    def mask_members(members):
        return {name: MASK if is_secret(name, value) else value for name, value in members}

    # A repeated name hides its first value from most parsers.
    hidden = [f'{{"a":{{"password":"{SECRET}"}},"a":{text}}}' for text in draw_documents(chance, 100)]
    for text in (*draw_documents(chance), *hidden):
        result = shown(text.encode())

        assert json.loads(result.json) == json.loads(text, object_pairs_hook=mask_members), text
        assert SECRET not in repr(json.loads(result.json, object_pairs_hook=list)), text
        assert result.is_masked or result.json == text.encode()


def test_a_secret_is_masked_when_a_harmless_member_follows() -> None:
    assert shown(b'{"password":"hunter2","to":"ada"}').json == b'{"password":"[masked]","to":"ada"}'


@pytest.mark.parametrize(("value", "masked"), SECRETS)
def test_secrets_inside_values_are_masked_and_a_copy_is_recognised(value, masked) -> None:
    content = json.dumps(value).encode()

    assert json.loads(shown(content).json) == masked_json(content) == masked
    assert masked_json(shown(content).json) == masked
    assert (has_copied_mask(content), has_copied_mask(shown(content).json)) == (False, True)


@pytest.mark.parametrize("value", HARMLESS)
def test_harmless_values_are_neither_masked_nor_refused(value) -> None:
    content = json.dumps(value).encode()

    assert (shown(content), has_copied_mask(content)) == (MaskedText(json=content), False)


def test_text_that_is_also_valid_json_is_masked_as_text() -> None:
    assert masked_text(b'"a password=hunter2 b"', "text/plain") == '"a password=[masked value] b"'
    assert find_words(Payload(content=b'"a password=hunter2 b"', content_type="text/plain"), ["hunter2"]) is None


@pytest.mark.parametrize("reveal", [False, True])
@pytest.mark.parametrize(("content", "content_type"), [(b"1", "text/plain"), (b"{", "application/json")])
def test_harmless_content_that_is_not_json_is_shown_unchanged(content, content_type, reveal):
    assert shown(content, content_type, reveal=reveal) == MaskedText(base64=base64.b64encode(content).decode())


@pytest.mark.parametrize(
    ("payload", "stored", "is_refused"),
    [
        (b"password=[masked]", b"password=hunter2", True),
        (b"password=changed", b"password=hunter2", False),
        (b"note=[masked]", b"note=none", False),
        (b"password=[masked]", None, False),
        (b'[{"renamed":"[masked]"}]', b'[{"password":"hunter2"}]', True),
        (b'[{"password":"changed","note":"[masked]"}]', b'[{"password":"hunter2"}]', False),
        (b'{"field":"password","note":"[masked]"}', b'{"password":"hunter2"}', False),
        (b'{"url":"postgres://[masked]@other"}', b'{"url":"postgres://app:hunter2@db"}', True),
        (b'{"renamed":"ada"}', b'{"to":"ada"}', False),
    ],
)
def test_an_edit_is_refused_only_if_a_mask_replaces_a_secret(payload, stored, is_refused):
    with pytest.raises(BadInput, match="send the real value") if is_refused else nullcontext():
        check_no_copied_mask(payload, stored, "application/json")


@pytest.mark.parametrize(("word", "excerpt"), [("ada", "to:ada"), ("4111111111111111", None)])
def test_a_search_confirms_no_guess_of_a_secret(word, excerpt):
    payload = Payload(content=b'{"to":"ada","card":"4111111111111111"}', content_type="application/json")

    assert find_words(payload, [word]) == excerpt


def test_an_import_takes_a_mask_that_replaces_no_secret():
    payload = b'{"note":"[masked]"}'
    exported = ExportedJob("00000000-0000-4000-8000-000000000001", "mail", "echo", msgspec.Raw(payload))

    assert import_job(exported, created_by="ada").payload == payload


@pytest.mark.parametrize(
    ("tag", "masked"),
    [
        ("password:hunter2", "password:[masked]"),
        ("pin:0042", "pin:[masked]"),
        ("postgres://app:hunter2@db", "postgres://[masked]@db"),
        ("card:4242424242424242", "card:[masked]"),
        ("order:4242424242424242", "order:4242424242424242"),
        ("order:0042", "order:0042"),
        ("password-reset", "password-reset"),
    ],
)
def test_a_tag_is_masked_like_a_member_of_a_payload(tag, masked):
    assert masked_tag(tag) == masked


@pytest.mark.parametrize(("number", "is_masked"), [(4222222222222, True), (422222222222, False)])
def test_card_as_a_number_has_at_least_13_digits(number, is_masked):
    assert shown(b'{"card": %d}' % number).is_masked is is_masked
