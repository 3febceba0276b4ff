"""`leaseforge script` prints the text that Redis runs."""

from hashlib import sha1

import pytest
from click.testing import CliRunner

from leaseforge.store.scripts import SCRIPTS
from leaseforge_cli.commands.script import script

EXCHANGE = SCRIPTS.load("exchange")


@pytest.mark.parametrize("name", ["exchange", " Exchange.lua", EXCHANGE.sha], ids=["name", "file", "sha"])
def test_the_output_has_the_sha_that_redis_knows(name: str) -> None:
    result = CliRunner().invoke(script, [name])

    assert sha1(result.stdout_bytes, usedforsecurity=False).hexdigest() == EXCHANGE.sha


def test_the_list_names_the_scripts_of_all_packages_once() -> None:
    names = CliRunner().invoke(script).stdout.split()[1::2]

    assert {"exchange", "session_open", "run_command"} <= set(names)
    assert len(names) == len(set(names))


def test_an_unknown_name_is_a_usage_error() -> None:
    result = CliRunner().invoke(script, ["exchang"])

    assert result.exit_code == 2
    assert "There is no script 'exchang'" in result.stderr
