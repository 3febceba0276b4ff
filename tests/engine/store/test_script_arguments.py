"""Lua sources name their arguments, and the loader puts in the positions."""

import re

import pytest

from leaseforge.store.scripts import SCRIPTS, ScriptLibrary
from tests.support.raw_client import raw_client

pytestmark = pytest.mark.one_server

FIXED = "-- ARGV[1] queue text\n-- ARGV[2] limit int\n"
FIXED_AND_PAIRS = FIXED + "-- ARGV[3...] id text | token text\n"
ECHO = "-- ARGV[1] first text\n-- ARGV[2] second text\nlocal function echo(K, A)\n  return { A.first, A.second }\nend"


def load(folder, header, expression):
    (folder / "echo.lua").write_text(ECHO)
    (folder / "main.lua").write_text(f"{header}-- uses echo\nlocal function main(K, A)\n  return {expression}\nend")
    return ScriptLibrary(folder, base=SCRIPTS).load("main")


def test_names_give_the_arguments_that_redis_passes(redis_url, tmp_path, subtests):
    cases = [
        (FIXED, "{ A.limit, A.queue, #A.queue }", "mail 5", [b"5", b"mail", 4]),
        (FIXED_AND_PAIRS, "{ #A.id, A.id[1], A.token[2], #A.id[2] }", "q 5 a b ccc d", [2, b"a", b"d", 3]),
        (FIXED_AND_PAIRS, "{ #A.token, A.rest }", "q 5", [0, []]),
        (FIXED_AND_PAIRS, "A.rest", "q 5 a b", [b"a", b"b"]),
        (FIXED + "-- ARGV[3...] id text\n", "{ 10 - #A.id, A.id[2] }", "q 5 a b", [8, b"b"]),
        ("-- ARGV[1...] id text | token text\n", "{ 10 / #A.id, A.id[2], A.token[1] }", "a b c d", [5, b"c", b"b"]),
        ("-- ARGV[1] id text\n-- ARGV[2...] id text\n", "{ A.id, A.id[1] }", "a b", [b"a", b"b"]),
        (FIXED, "echo(K, { second = A.queue,\n    first = string.rep('x', 2) })", "q 5", [b"xx", b"q"]),
        ("", "select(2, pcall(echo, K, { second = 2, first = 1 == 1 and 1 }))", "", [1, 2]),
    ]
    with raw_client(redis_url) as client:
        for header, expression, arguments, expected in cases:
            with subtests.test(expression):
                assert client.eval(load(tmp_path, header, expression).text, 0, *arguments.split()) == expected


@pytest.mark.parametrize("read", ["A.limt", "A.id", "A.queue[i]", "A.id[i + 1]", "A.rest[i]", "#A.jobs"])
def test_a_name_that_the_header_lacks_is_refused(tmp_path, read):
    message = f"main.lua cannot read {read}. Its header has: A.queue, A.limit, A.id[i], A.token[i]"

    with pytest.raises(ValueError, match=re.escape(message)):
        load(tmp_path, FIXED_AND_PAIRS, read)


@pytest.mark.parametrize(
    ("table", "names"),
    [
        ("{ first = 1 }", "first"),
        ("{ first = 1, second = 2, third = 3 }", "first, second, third"),
        ("{ first = 1, first = 2, second = 3 }", "first, first, second"),
        ("{ 0, first = 1, second = 2 }", "first, second"),
        ("{ 1, 2 }", "none"),
        ("{}", "none"),
    ],
)
def test_a_call_must_name_each_argument_once(tmp_path, table, names):
    with pytest.raises(ValueError, match=f"must name each argument of echo: first, second. It names: {names}$"):
        load(tmp_path, "", f"echo(K, {table})")


def test_a_table_inside_the_arguments_of_a_call_is_refused(tmp_path):
    with pytest.raises(ValueError, match="put it in a local first"):
        load(tmp_path, "", "echo(K, { second = 2, first = cmsgpack.pack({ 1 }) })")
