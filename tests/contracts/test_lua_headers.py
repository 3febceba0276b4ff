"""The header of a script is its contract: with the loader, with the Python call, and with what its body touches."""

import re
from functools import lru_cache
from pathlib import Path

import pytest

from leaseforge.features.migrations.conversion import SCRIPTS as MIGRATIONS
from leaseforge.model.keys import QUEUE_KEYS, SYSTEM, queue_key
from leaseforge.model.states import JobState
from leaseforge.store.permissions import reader_permissions
from leaseforge.store.scripts import SCRIPTS, Header, ScriptLibrary, parse_header
from leaseforge_auth.scripts import SCRIPTS as AUTH
from tests.support.sample_calls import MAY_REFUSE_ON_A_FULL_SERVER, PARTS, QUEUE, sample_calls

pytestmark = pytest.mark.slow

ALL_SCRIPTS = [(library, name) for library in (SCRIPTS, AUTH) for name in library.names()]
CALLS = sample_calls()
OF_NO_QUEUE = {
    "add_statistics",
    "bulk_create",
    "bulk_change_state",
    "bulk_save_progress",
    "bulk_list",
    "bulk_keep",
    "bulk_report_history",
}
OF_NO_QUEUE |= {"pin_purge", "pin_queues", "publish_task_options"}
WITHOUT_ENTRY = {"trim"}
"""Scripts that change jobs without an entry in the journal: Postgres keeps ended jobs for longer than Redis."""
READING_COMMANDS = {command.upper() for command in reader_permissions().commands}
TYPES = {"none", "hash", "zset", "list", "string", "set", "stream"}
_FUNCTION = re.compile(r"^local function (\w+)\(([^)]*)\)\n(.*?)^end$", re.MULTILINE | re.DOTALL)


@lru_cache
def header(library: ScriptLibrary, name: str) -> Header:
    return parse_header(library.source(name))


def body(source: str) -> str:
    """The code, without comments."""
    return re.sub(r"--.*$", "", source, flags=re.MULTILINE)


def functions(source: str) -> dict[str, str]:
    """The bodies of a file's functions by name."""
    return {name: code for name, _, code in _FUNCTION.findall(body(source))}


def code_of(library: ScriptLibrary, name: str) -> str:
    """The code of a script and of the transitions it is composed of."""
    parts = [part for part in header(library, name).uses if part != "queue"]
    return "\n".join(body(library.source(part)) for part in (name, *parts))


def _is_part(name: str) -> bool:
    return name in SCRIPTS.parts() or name in AUTH.parts()


def _own_parts(library: ScriptLibrary, name: str) -> list[str]:
    """What a script shares with a few others, beside what all scripts of a queue share."""
    return [part for part in header(library, name).uses if _is_part(part) and part != "queue"]


def keys_touched(library: ScriptLibrary, name: str) -> set[str]:
    """The names behind K. in a script, in every shared function it reaches, and in what the loader adds."""
    reachable = functions("\n".join(library.source(part) for part in (name, *_own_parts(library, name))))
    if "flush(K)" in library.load(name).text.splitlines():
        reachable["loader"] = "flush(K)"
    shared: dict[str, str] = {}
    for part in library.files_of(name):
        shared |= functions(library.source(part))
    while True:
        called = {
            known
            for known in shared
            if known not in reachable
            and any(re.search(rf"\b{known}\(|\bpart\({known},", code) for code in reachable.values() if known in code)
        }
        if not called:
            break
        reachable |= {known: shared[known] for known in called}
    return {key for code in reachable.values() for key in re.findall(r"\bK\.(\w+)", code)}


def test_every_script_says_what_it_does_takes_returns_and_needs(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            source = library.source(name)
            parsed = parse_header(source)

            assert source.startswith(f"-- {name}: ")
            assert re.search(r"^-- returns \S", source, re.MULTILINE)
            assert parsed.keys
            assert set(library.load(name).key_types) <= TYPES
            assert f"local function {name}(K, A)" in source


def test_only_scripts_that_store_new_jobs_are_refused_by_a_full_server(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            script = library.load(name)
            flags = script.header.flags

            if name in MAY_REFUSE_ON_A_FULL_SERVER and library is SCRIPTS:
                assert flags == ""
                assert script.text.startswith("#!lua\n")
            elif flags == "optional-writes":
                assert not script.text.startswith("#!")
                assert set(re.findall(r"redis\.call\('(\w+)'", library.source(name))) <= READING_COMMANDS
            else:
                assert flags in ("allow-oom", "no-writes", "no-writes,allow-cross-slot-keys")
                assert script.text.startswith(f"#!lua flags={flags}\n")


def test_every_script_reads_the_clock_once_and_first(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            calls = re.findall(r"redis\.p?call\(\s*([^,)]+)", library.load(name).text)

            assert calls[0] == "'TIME'"
            assert "'TIME'" not in calls[1:]


def test_no_script_walks_the_key_space_or_trusts_luas_own_number_text(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            code = body(library.source(name))

            assert not re.search(r"'(KEYS|SCAN|SSCAN|HSCAN|RANDOMKEY|FLUSHDB|FLUSHALL)'", code)
            assert not re.search(r"\.\. *(NOW|NOW_US)\b|\b(NOW|NOW_US) *\.\.", code)
            # The one conversion left is of an error that pcall caught.
            assert re.findall(r"tostring\((\w+)\)", code) == (["reply"] if name == "exchange" else [])


def test_declared_keys_are_the_ones_a_script_touches(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            declared = set(header(library, name).keys)
            touched = keys_touched(library, name)

            assert touched <= declared
            by_state = set(JobState) if "K[" in library.load(name).text else set()
            assert declared - {"guard"} - by_state <= touched


def test_the_counts_of_a_script_are_written(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            counts = re.search(r"\bcount(_durations)?\(|\bquarantine\(", code_of(library, name)) is not None

            assert counts == ("flush(K)" in library.load(name).text.splitlines())


def test_the_jobs_that_a_script_names_are_written_to_the_journal(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            code = code_of(library, name)
            collectors = r"\b(changed|steps_changed|change_state|update_job|count_member|quarantine)\("
            names_jobs = re.search(collectors, code) is not None

            is_flushed = re.search(r"flush_changes\(\) end\n(end|return reply)\n", library.load(name).text) is not None
            assert is_flushed == (names_jobs and name not in WITHOUT_ENTRY)
            if library is SCRIPTS and name not in WITHOUT_ENTRY:
                assert names_jobs or not re.search(r"\bdelete_jobs\(|\badd_to_history\(", code)


def test_only_change_state_and_the_batched_transitions_write_the_state_of_a_job() -> None:
    writes = re.compile(r"'HSET', (?!K\.operation|prefix \.\. draft)[^\n]*'state'|\bfields\.state\b[^=\n~]* = ")

    writers = {name for name in SCRIPTS.names() + SCRIPTS.parts() if writes.search(body(SCRIPTS.source(name)))}

    assert writers == {"state", "enqueue", "claim", "fairness", "promote", "settle"}


def test_a_composed_script_declares_every_key_of_its_parts(subtests: pytest.Subtests) -> None:
    uses = [(library, name, part) for library, name in ALL_SCRIPTS for part in header(library, name).uses]
    composed = [(library, name, part) for library, name, part in uses if not _is_part(part)]

    assert composed
    for library, name, part in composed:
        with subtests.test(f"{name} uses {part}"):
            assert set(header(library, part).keys) <= set(header(library, name).keys)


def test_a_script_ends_with_the_flushes_of_the_functions_it_reaches_in_their_order(tmp_path: Path) -> None:
    (tmp_path / "main.lua").write_text(
        "-- flush 10 after a: last()\n-- flush 2 after b, a: first()\n-- flush 3 after b: never()\n"
        "local function a()\nend\nlocal function b()\nend\nlocal function main(K, A)\n  a()\nend"
    )

    text = ScriptLibrary(tmp_path, base=SCRIPTS).load("main").text

    assert text.endswith("main(K, ARGV)\nfirst()\nlast()\nreturn reply\n")


def test_every_flush_follows_functions_that_exist() -> None:
    sources = [SCRIPTS.source(part) for part in SCRIPTS.parts()]
    flushes = [flush for source in sources for flush in parse_header(source).flushes]

    assert flushes
    assert len({flush.order for flush in flushes}) == "".join(sources).count("\n-- flush ")
    assert {name for flush in flushes for name in flush.collectors} <= functions("".join(sources)).keys()


def test_a_script_contains_only_the_functions_it_reaches(tmp_path: Path) -> None:
    calls = {"inner": "1", "passed": "inner()", "leaf": "2", "unused": "leaf()", "main": "pcall(passed, 'unused')"}
    (tmp_path / "main.lua").write_text(
        "".join(f"local function {name}(K, A)\n  return {code}\nend\n" for name, code in calls.items())
    )

    script = ScriptLibrary(tmp_path, base=SCRIPTS).load("main")

    assert functions(script.text).keys() & calls.keys() == {"inner", "passed", "main"}


def test_no_script_loses_a_definition_that_it_needs(subtests: pytest.Subtests) -> None:
    definition = re.compile(r"^local (?:function )?(\w+)", re.MULTILINE)
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            sources = "".join(map(library.source, ("prelude", *library.files_of(name))))
            text = library.load(name).text
            left_out = set(definition.findall(sources)) - set(definition.findall(text))

            without_strings_and_fields = re.sub(r"'.*?'|(?<!\.)\.\w+|^#!.*", " ", text)
            assert left_out.isdisjoint(re.findall(r"\w+", without_strings_and_fields))


def test_a_constant_that_is_a_number_is_replaced_with_its_value(tmp_path: Path) -> None:
    (tmp_path / "main.lua").write_text(
        "local LIMIT = 200\nlocal KEEP_MS = '8000'\nlocal NO_LIMIT = 1 / 0\nlocal last = 0\n"
        "local function main(K, A)\n  return { LIMIT - 1, KEEP_MS, 'a LIMIT b', K.LIMIT, NO_LIMIT, last }\nend"
    )

    text = ScriptLibrary(tmp_path, base=SCRIPTS).load("main").text

    assert "return { 200 - 1, '8000', 'a LIMIT b', K.LIMIT, NO_LIMIT, last }" in text
    assert "end\nlocal NO_LIMIT = 1 / 0\nlocal last = 0\nlocal function main" in text


def library_that_defers(folder: Path, name: str) -> ScriptLibrary:
    calls = {"shared": "1", "inner": "TABLE", "rare": "inner(shared())", "main": "A[1] and rare() or pcall(shared)"}
    (folder / "main.lua").write_text(
        f"-- defers {name}\nlocal TABLE = {{ 1,\n  2 }}\n"
        + "".join(f"local function {function}(K, A)\n  return {code}\nend\n" for function, code in calls.items())
    )
    return ScriptLibrary(folder, base=SCRIPTS)


def test_a_deferred_function_is_created_later_with_all_that_only_it_uses(tmp_path: Path) -> None:
    first, later = library_that_defers(tmp_path, "rare").load("main").text.split("deferred = function()\n")

    assert "deferred().rare()" in functions(first)["main"]
    assert list(functions(later)) == ["inner", "rare"]
    assert later.startswith("local TABLE = { 1,\n  2 }\n")


def test_a_flush_for_deferred_functions_runs_only_after_they_were_created(tmp_path: Path) -> None:
    (tmp_path / "main.lua").write_text(
        "-- defers rare\n-- flush 1 after rare: first()\n-- flush 2 after usual: second()\n"
        "local function rare()\nend\nlocal function usual()\nend\n"
        "local function main(K, A)\n  return A[1] and rare() or usual()\nend"
    )

    text = ScriptLibrary(tmp_path, base=SCRIPTS).load("main").text

    assert "flush_all = function()\nfirst()\nsecond()\nend\n" in text
    assert text.endswith("if flush_all then flush_all() else\nsecond()\nend\nreturn reply\n")


@pytest.mark.parametrize("name", ["missing", "shared"])
def test_only_a_function_that_is_called_by_name_can_be_deferred(tmp_path: Path, name: str) -> None:
    with pytest.raises(ValueError, match=f"cannot defer {name}"):
        library_that_defers(tmp_path, name).load("main")


def test_a_script_defines_each_name_once() -> None:
    for library, name in ALL_SCRIPTS:
        sources = "".join(map(library.source, ("prelude", *library.files_of(name))))
        names = re.findall(r"^local (?:function )?(\w+)", sources, re.MULTILINE)

        assert len(names) == len(set(names)), name


def test_a_script_with_an_unknown_key_is_refused(tmp_path: Path) -> None:
    (tmp_path / "main.lua").write_text("-- keys guard\n-- keys redy\nlocal function main(K, A)\nend")

    with pytest.raises(ValueError, match="main names unknown keys: redy"):
        ScriptLibrary(tmp_path, base=SCRIPTS).load("main")


def test_every_script_of_the_engine_has_a_call_here() -> None:
    assert set(SCRIPTS.names()) == CALLS.keys() | PARTS


def test_the_call_gives_keys_and_arguments_in_the_headers_order(subtests: pytest.Subtests) -> None:
    for name in sorted(CALLS):
        with subtests.test(name):
            call = CALLS[name]
            declared = call.script.header

            assert call.script.name == name
            assert tuple(key for key, _ in call.keys) == declared.keys
            assert tuple(arg for arg, _ in call.args) == declared.args
            if declared.repeated:
                assert call.rest
                assert len(call.rest) % len(declared.repeated) == 0
            else:
                assert not call.rest


def test_every_key_of_a_call_is_the_one_its_name_says_and_all_lie_in_one_slot(subtests: pytest.Subtests) -> None:
    for name in sorted(CALLS):
        with subtests.test(name):
            call = CALLS[name]

            owner = SYSTEM if name in OF_NO_QUEUE else QUEUE
            assert {
                key: value for key, value in call.keys if key in QUEUE_KEYS and value != queue_key(owner, key)
            } == {}
            assert len({re.match(r"lf:\{[^}]+\}:", value)[0] for _, value in call.keys}) == 1  # type: ignore[index]  # no match fails


def test_a_script_reads_every_argument_its_header_names(subtests: pytest.Subtests) -> None:
    for library, name in ALL_SCRIPTS:
        with subtests.test(name):
            declared = header(library, name)
            code = body(library.source(name))

            assert set(re.findall(r"\bA\.(\w+)\b(?!\[)", code)) >= set(declared.args)
            if "A.rest" not in code and name != "preview_enqueue":  # which takes all arguments of enqueue
                assert set(re.findall(r"\bA\.(\w+)\[", code)) == set(declared.repeated)


def test_no_file_reads_an_argument_by_its_position(subtests: pytest.Subtests) -> None:
    for library in (SCRIPTS, AUTH, MIGRATIONS):
        for name in library.names() + library.parts():
            with subtests.test(name):
                assert not re.findall(r"\bA\[.*|#A\b(?!\.).*|\(A, \d.*|\bARGV\b.*", body(library.source(name)))


def test_files_that_pass_on_repeated_arguments_name_them_as_their_receiver_does() -> None:
    senders = ("enqueue_forwarded", "preview_enqueue", "start_batch", "add_members", "fire_schedule", "unstored_jobs")
    job = header(SCRIPTS, "enqueue").repeated

    assert {header(SCRIPTS, name).repeated for name in senders} == {job}
    assert f"local JOB_ARGUMENTS = {len(job)}\n" in SCRIPTS.source("enqueue")
    assert header(SCRIPTS, "exchange").repeated == header(SCRIPTS, "settle").repeated


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("-- ARGV[2] id text\n", "ARGV are not numbered"),
        ("-- ARGV[1...] id text\n-- ARGV[2] more text\n", "only the last ARGV may repeat"),
    ],
)
def test_a_header_with_a_gap_is_refused(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_header(text)
