"""Lua allows a function 200 local names at a time. Redis does not compile a script with more."""

import pytest
from redis import ResponseError

from leaseforge.store.scripts import SCRIPTS, ScriptLibrary
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.one_server

DEFERRED = "\ndeferred = function()\n"
SPARE = "local " + ", ".join(f"spare_{number}" for number in range(21)) + "\n"
ADVICE = (
    "{name} has 180 or more local names at a time, and Lua allows 200. Move a helper into the only function that calls"
    " it, or join constants in a table. Or lower _BLOCK_STATEMENTS in store/scripts.py. `defers` does not help:"
    " all deferred names share one function. Redis said: {error}"
)


def test_every_script_has_room_for_more_locals(redis_url):
    assert any(DEFERRED in SCRIPTS.load(name).text for name in SCRIPTS.names())
    with raw_client(redis_url) as client:
        for name in SCRIPTS.names():
            first_line, code = SCRIPTS.load(name).text.split("\n", 1)
            code = code.replace(DEFERRED, DEFERRED + SPARE)
            try:
                client.script_load(f"{first_line}\n{SPARE}{code}")
            except ResponseError as error:
                pytest.fail(ADVICE.format(name=name, error=error))


@pytest.mark.parametrize("defers", ["", "-- defers step_300\n"], ids=["plain", "deferred"])
def test_a_script_with_more_names_than_lua_allows_runs(redis_url, tmp_path, defers):
    steps = [f"local function step_{n}()\n  return step_{n - 1}() + ONE\nend\n" for n in range(1, 301)]
    (tmp_path / "main.lua").write_text(
        f"{defers}local ONE = 1\nlocal total, unset\nlocal function step_0()\n  total = 7\n  return 0\nend\n"
        + "".join(steps)
        + "local function main(K, A)\n  return { step_300(), total, unset == nil }\nend"
    )

    with raw_client(redis_url) as client:
        assert client.eval(ScriptLibrary(tmp_path, base=SCRIPTS).load("main").text, 0) == [300, 7, 1]
