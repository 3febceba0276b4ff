import re
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from leaseforge.common.packages import install_command
from leaseforge.features.embedded.binary import EmbeddedServerError
from leaseforge.model.errors import FieldProblem, SettingsError, StoreUnavailable, StoreUnsuitable
from leaseforge_cli.exit_codes import CommandFailed, ExitCode
from leaseforge_cli.main import COMMANDS, leaseforge, main
from tests.support.leaseforge_processes import LEASEFORGE


def run(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [*LEASEFORGE, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def output_of(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> str:
    with pytest.raises(SystemExit) as ended:
        main(arguments)
    assert ended.value.code == ExitCode.OK
    return capsys.readouterr().out


def test_help_lists_every_command_without_importing_any(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(["--help"])

    assert ended.value.code == ExitCode.OK
    listed = capsys.readouterr().out
    assert "worker" in COMMANDS
    assert all(f"\n  {name} " in listed for name in COMMANDS)


def test_help_begins_with_the_commands_of_a_new_user(capsys: pytest.CaptureFixture[str]) -> None:
    assert re.search(r"\nRun:\n  dev .*\n  worker ", output_of(["--help"], capsys))


@pytest.mark.parametrize(
    ("command", "default"),
    [
        ("worker", "[default: 16; env: LEASEFORGE_WORKER_CONCURRENCY]"),
        ("worker", "[default: 10; env: LEASEFORGE_LEASE_SECONDS]"),
        ("worker", "[default: 127.0.0.1:8081; env: LEASEFORGE_METRICS_ADDR]"),
        ("migrate", "such as 2m [default: 0]"),
    ],
)
def test_help_shows_defaults(command: str, default: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert default in " ".join(output_of([command, "--help"], capsys).split())


@pytest.mark.parametrize("flag", ["--version", "-V"])
def test_version_option_prints_one_line(flag: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert output_of([flag], capsys) == f"leaseforge {version('leaseforge')}\n"


WEB = ("litestar", "uvicorn", "jinja2")
ENGINE = ("redis", "structlog")
API_COMMANDS = ("login", "enqueue", "batch", "jobs", "queues", "dlq", "loadgen")


@pytest.mark.parametrize(
    ("commands", "unwanted"),
    [
        (("--help", "version", *(f"{name} --help" for name in API_COMMANDS)), WEB + ENGINE),
        (("users --help", "audit --help", "dev --help", "worker --help"), WEB),
    ],
    ids=["API commands", "commands that use Redis"],
)
@pytest.mark.slow
def test_a_command_loads_nothing_heavy_that_it_does_not_use(
    commands: tuple[str, ...], unwanted: tuple[str, ...]
) -> None:
    script = (
        "import sys\nfrom leaseforge_cli.main import main\n"
        f"for command in {commands}:\n"
        "    try: main(command.split())\n"
        f"    except SystemExit: print('loaded:', command, [name for name in {unwanted} if name in sys.modules])\n"
    )

    ended = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=60, check=True)

    loaded = [line for line in ended.stdout.splitlines() if line.startswith("loaded:")]
    assert loaded == [f"loaded: {command} []" for command in commands]


@pytest.mark.parametrize("name", sorted(COMMANDS))
def test_every_listed_command_exists_and_explains_itself(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main([name, "--help"])

    assert ended.value.code == ExitCode.OK
    assert COMMANDS[name][1].split(":")[0].split(".")[0][:20] in capsys.readouterr().out


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        (["bogus"], "No such command 'bogus'"),
        (["wroker", "shop"], "No such command 'wroker'. Did you mean 'worker'?"),
        (["Queue"], "Did you mean 'queues'?"),
        (["version", "--bogus"], "No such option"),
        (["dev", "--data-dir"], "requires an argument"),
    ],
)
def test_a_wrong_command_line_is_one_line(arguments: list[str], said: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as ended:
        main(arguments)

    assert ended.value.code == ExitCode.USAGE
    [line] = capsys.readouterr().err.splitlines()
    assert line.startswith("leaseforge: ")
    assert said in line
    assert "--help)" in line


@pytest.mark.parametrize(
    ("error", "code"),
    [
        (CommandFailed("port 1 is in use", ExitCode.ADDRESS_IN_USE), ExitCode.ADDRESS_IN_USE),
        (SettingsError([FieldProblem("LEASEFORGE_X", "must be a number")]), ExitCode.SETTINGS),
        (StoreUnavailable("Redis is away"), ExitCode.STORE_UNAVAILABLE),
        (StoreUnsuitable("maxmemory-policy is allkeys-lru"), ExitCode.STORE_UNSUITABLE),
        (EmbeddedServerError("no server"), ExitCode.EMBEDDED_SERVER),
        (ModuleNotFoundError("No module named 'litestar'", name="litestar.app"), ExitCode.MISSING_EXTRA),
        (ZeroDivisionError("division by zero"), ExitCode.FAILED),
        (KeyboardInterrupt(), ExitCode.INTERRUPTED),
    ],
)
def test_every_failure_is_one_line_and_its_own_exit_code(
    error: BaseException,
    code: ExitCode,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    tmp_path: Path,
) -> None:
    def fail(**_: object) -> None:
        raise error

    monkeypatch.setattr(leaseforge, "main", fail)
    monkeypatch.chdir(tmp_path)  # after `make run`, the checkout has a Redis that the message would offer

    with pytest.raises(SystemExit) as ended:
        main([])

    assert ended.value.code == code
    printed = capsys.readouterr().err
    assert printed.count("\n") == (0 if code is ExitCode.INTERRUPTED else 1)
    assert "Traceback" not in printed


@pytest.mark.parametrize(
    ("command", "missing", "extra"),
    [
        ("server", "argon2", "server"),
        ("dev", "argon2", "all"),
        ("gateway", "jwt", "grpc"),
        ("dev", "asyncpg", "postgres"),
    ],
)
def test_a_missing_extra_is_named(
    command: str, missing: str, extra: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def fail(**_: object) -> None:
        raise ModuleNotFoundError(name=missing)

    monkeypatch.setattr(leaseforge, "main", fail)

    with pytest.raises(SystemExit):
        main([command])

    assert (
        capsys.readouterr().err == f"leaseforge: this command requires the '{extra}' extra: {install_command(extra)}\n"
    )


def test_a_traceback_can_be_asked_for(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def fail(**_: object) -> None:
        raise ZeroDivisionError

    monkeypatch.setattr(leaseforge, "main", fail)
    monkeypatch.setenv("LEASEFORGE_TRACEBACK", "1")

    with pytest.raises(SystemExit):
        main([])

    assert "Traceback" in capsys.readouterr().err


def test_version_names_what_a_bug_report_needs() -> None:
    ended = run("version")

    assert ended.returncode == 0
    assert ended.stdout.startswith(f"leaseforge {version('leaseforge')}\n")
    assert "\npython 3." in ended.stdout
    assert "\nredis " in ended.stdout
