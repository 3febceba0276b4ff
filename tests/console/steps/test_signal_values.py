"""What an operator types into the dialog of a signal."""

import pytest

from leaseforge.model.errors import BadInput
from leaseforge_console.steps.signals import read_signal


@pytest.mark.parametrize(
    ("typed", "value_type", "value"),
    [
        (" DHL-1\n", "str", b'"DHL-1"'),
        ("12345", "str", b'"12345"'),
        ('"DHL-1"', "str", b'"DHL-1"'),
        ('"A" street', "str | None", b'"\\"A\\" street"'),
        ("", "str | None", b"null"),
        ("7", "float", b"7"),
        ('[{"id": 1}]', "list[Payment]", b'[{"id": 1}]'),
        ("7", "list[int] | int", b"7"),
        ("", "", b"null"),
    ],
)
def test_a_value_is_read_as_its_type(typed, value_type, value):
    assert read_signal(typed, value_type) == value


@pytest.mark.parametrize(
    ("typed", "value_type", "error"),
    [
        ("", "str", "expects str"),
        ('"7"', "int", "expects int"),
        ("{}", "list[Payment]", "expects list"),
        ("DHL-1", "Parcel", "text in double quotes"),
    ],
)
def test_a_value_that_cannot_fit_is_refused(typed, value_type, error):
    with pytest.raises(BadInput, match=error):
        read_signal(typed, value_type)
