"""The wheel as its users get it: everything in it, nothing beside it, and no clash with a task author's own modules.

`make build` runs this with the wheel it made (LEASEFORGE_TEST_WHEEL) and the locked packages. `make test-newest` runs
it with the newest packages that pyproject.toml allows (LEASEFORGE_TEST_PACKAGES=newest), and `make test-oldest` with
the oldest ones. Otherwise the wheel borrows the packages of the developer's environment, without a network.
"""

import asyncio
import os
import shutil
import subprocess
import sys
import sysconfig
import tarfile
import tomllib
import zipfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest

from tests.auth.oidc.providers.fake import CLIENT_ID, CLIENT_SECRET, fake_provider
from tests.auth.oidc.providers.running import CALLBACK
from tests.faults.servers import FaultyServer
from tests.support import Process, eventually_sync, free_port
from tests.support.sentry import LOOPBACK_ONLY

ROOT = Path(__file__).parents[2]
# Package -> the folder of this repository that holds it.
PACKAGES = {
    "leaseforge": "engine",
    "leaseforge_api": "api",
    "leaseforge_auth": "auth",
    "leaseforge_cli": "cli",
    "leaseforge_console": "console",
    "leaseforge_control": "control",
    "leaseforge_worker": "worker",
}
# Names a task author is likely to use, each of them also the name of a folder of this repository.
AUTHORS_MODULES = ("api", "auth", "cli", "console", "control", "engine", "static", "templates", "tests", "worker")

PASSWORD = "correct horse battery"
IS_OLDEST = os.environ.get("LEASEFORGE_TEST_PACKAGES") == "oldest"

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def run(*command: str | Path, cwd: Path | None = None) -> str:
    # Without PYTHONPATH and the like: what is tested is the environment, not ours.
    environment = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "LEASEFORGE"))}
    ended = subprocess.run(
        [str(part) for part in command],
        cwd=cwd,
        env=environment,
        capture_output=True,
        text=True,
        timeout=500,
        check=False,
    )
    assert ended.returncode == 0, f"{command}\n{ended.stdout}{ended.stderr}"
    return ended.stdout


def oldest_versions() -> list[str]:
    """The lower bounds of the base and of the extra `all`, as pins."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"]
    requirements = (*project["dependencies"], *extras["server"], *extras["local"])
    return [requirement.split(",")[0].replace(">=", "==") for requirement in requirements]


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    given = os.environ.get("LEASEFORGE_TEST_WHEEL")
    if given:
        return Path(given)
    folder = tmp_path_factory.mktemp("wheel")
    run(sys.executable, "-m", "build", "--wheel", "--no-isolation", "--outdir", folder, ROOT)
    [built] = folder.glob("*.whl")
    return built


@pytest.fixture(scope="module")
def contents(wheel: Path) -> frozenset[str]:
    with zipfile.ZipFile(wheel) as archive:
        return frozenset(archive.namelist())


@pytest.fixture(scope="module")
def scripts(wheel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder of commands of a fresh environment that has the wheel and what it needs."""
    environment = tmp_path_factory.mktemp("installed") / "venv"
    # Without pip, which would take longest to install. The developer's pip installs into this environment.
    run(sys.executable, "-m", "venv", "--without-pip", environment)
    python = environment / "bin" / "python"
    with_pip = (sys.executable, "-m", "pip", "--disable-pip-version-check", "--python", python)
    pip = (*with_pip, "install", "--quiet", "--no-compile")
    if os.environ.get("LEASEFORGE_TEST_PACKAGES") == "newest":
        run(*pip, f"{wheel}[all]")
        print(run(*with_pip, "freeze"))
        return environment / "bin"
    if IS_OLDEST or os.environ.get("LEASEFORGE_TEST_WHEEL"):
        run(*pip, "--no-deps", "--require-hashes", "-r", ROOT / "deploy/locks/run.lock")
    else:
        purelib = run(python, "-c", "import sysconfig; print(sysconfig.get_path('purelib'))").strip()
        # A .pth file is not read in a folder that another one named: the editable checkout stays out.
        borrowed = {sysconfig.get_path("purelib"), sysconfig.get_path("platlib")}
        (Path(purelib) / "borrowed.pth").write_text("\n".join(sorted(borrowed)) + "\n")
    if IS_OLDEST:
        run(*pip, *oldest_versions())
    run(*pip, "--no-deps", "--no-index", wheel)
    return environment / "bin"


@pytest.fixture
def authors_folder(tmp_path: Path) -> Path:
    folder = tmp_path / "project"
    folder.mkdir()
    for name in AUTHORS_MODULES:
        (folder / f"{name}.py").write_text(f'WHOSE = "{name} of the author"\n')
    imports = "\n".join(f"import {name}" for name in AUTHORS_MODULES)
    listed = ", ".join(f"{name}.WHOSE" for name in AUTHORS_MODULES)
    (folder / "mytasks.py").write_text(
        f"{imports}\n\nfrom leaseforge import task\n\n\n"
        f"@task\nasync def whose(ctx, payload: dict):\n    return [{listed}]\n"
    )
    return folder


def files(folder: Path) -> Iterator[str]:
    for file in (ROOT / folder).rglob("*"):
        if file.is_file() and "__pycache__" not in file.parts:
            yield file.relative_to(ROOT / folder).as_posix()


def test_the_wheel_holds_our_packages_and_nothing_beside_them(contents: frozenset[str]) -> None:
    top = {name.split("/")[0] for name in contents if ".dist-info/" not in name}

    assert top == PACKAGES.keys()
    assert {f"{package}/py.typed" for package in PACKAGES} <= contents
    assert not [name for name in contents if "__pycache__" in name or name.endswith(".pyc")]


def test_every_module_script_page_and_asset_is_in_the_wheel(contents: frozenset[str]) -> None:
    expected = set()
    for folder in ("templates", "static"):
        expected |= {f"leaseforge_console/{folder}/{name}" for name in files(Path(folder))}
    for package, source_root in PACKAGES.items():
        expected |= {f"{package}/{name}" for name in files(Path(source_root, package))}

    assert expected - contents == set()
    assert any(name.endswith(".lua") for name in expected)


def test_the_links_of_make_test_previous_hide_no_source_from_the_sdist(tmp_path: Path) -> None:
    for name in ("pyproject.toml", "README.md", "LICENSE", ".gitignore"):
        shutil.copy(ROOT / name, tmp_path)
    (tmp_path / "engine").mkdir()
    (tmp_path / "engine/module.py").touch()
    (tmp_path / "build/previous").mkdir(parents=True)
    (tmp_path / "build/previous/engine").symlink_to("../../engine")

    run(sys.executable, "-m", "build", "--sdist", "--no-isolation", tmp_path)

    with tarfile.open(next(tmp_path.glob("dist/*.tar.gz"))) as archive:
        assert "engine/module.py" in [name.partition("/")[2] for name in archive.getnames()]


def test_the_licence_travels_along(contents: frozenset[str], wheel: Path) -> None:
    [licence] = [name for name in contents if name.endswith(".dist-info/licenses/LICENSE")]

    with zipfile.ZipFile(wheel) as archive:
        assert b"Apache License" in archive.read(licence)


@contextmanager
def serving(
    start: Callable[..., Process], scripts: Path, redis_url: str, folder: Path, **env: str
) -> Iterator[httpx.Client]:
    """The installed server, once it is ready."""
    port = free_port()
    server = start(
        [scripts / "leaseforge", "server"],
        cwd=folder,
        env={
            "LEASEFORGE_REDIS_URL": redis_url,
            "LEASEFORGE_API_ADDR": f"127.0.0.1:{port}",
            "LEASEFORGE_AUTH_SECRET": "only-for-this-test-and-not-a-secret-of-anything",
            "LEASEFORGE_ADMIN_PASSWORD": PASSWORD,
            "PYTHONPATH": None,
            **env,
        },
    )

    with httpx.Client(base_url=f"http://127.0.0.1:{port}", timeout=30) as client:

        def has_started() -> bool:
            server.check_running()
            try:
                return is_ready(client)
            except httpx.TransportError:
                return False

        eventually_sync(has_started, within_s=60)
        yield client


def is_ready(client: httpx.Client) -> bool:
    return client.get("/ready").status_code == 200


def test_installed_server_and_worker_run_an_authors_modules_and_recover_from_an_outage_of_redis(
    scripts: Path, authors_folder: Path, tmp_path: Path, processes: Callable[..., Process]
) -> None:
    with (
        FaultyServer(tmp_path / "redis") as redis_server,
        serving(processes, scripts, redis_server.url, authors_folder) as client,
    ):
        page = client.get("/console/login").text
        assert "<form" in page
        stylesheet = page.split('rel="stylesheet" href="')[1].split('"')[0]
        assert "{" in client.get(stylesheet).text

        worker = processes(
            [scripts / "leaseforge", "worker", "mytasks", "--queues", "default"],
            cwd=authors_folder,
            env={"LEASEFORGE_REDIS_URL": redis_server.url, "LEASEFORGE_METRICS_ADDR": "off", "PYTHONPATH": None},
        )
        worker.wait_for_output("worker_started", within_s=60)
        login = client.post("/api/auth/login", json={"username": "admin", "password": PASSWORD}).json()
        client.headers["Authorization"] = f"Bearer {login['access_token']}"

        def run_job() -> None:
            as_java = {"Connection": "Upgrade", "Upgrade": "h2c"}  # each version of uvicorn must keep the body
            enqueued = client.post("/api/jobs", json={"type": "whose", "payload": {}}, headers=as_java)
            assert enqueued.status_code == 201, enqueued.text
            job = f"/api/jobs/{enqueued.json()['id']}"
            eventually_sync(lambda: client.get(job).json()["status"] == "completed", within_s=60)
            assert client.get(job).json()["result"] == [f"{name} of the author" for name in AUTHORS_MODULES]

        run_job()
        redis_server.stop()
        eventually_sync(lambda: not is_ready(client), within_s=60)

        redis_server.start()

        eventually_sync(lambda: is_ready(client), within_s=60)
        run_job()


async def test_installed_server_signs_on_with_a_secret_that_needs_encoding(scripts, redis_url, tmp_path, processes):
    # The guard cannot see the connections of uvloop.
    (tmp_path / "sitecustomize.py").write_text(f"{LOOPBACK_ONLY}\nsys.modules['uvloop'] = None\n")

    def sign_on(provider):
        settings = {"ISSUER": provider.issuer, "CLIENT_ID": CLIENT_ID, "CLIENT_SECRET": CLIENT_SECRET}
        settings |= {"ADMIN_EMAILS": "ada@example.com", "REDIRECT_URL": CALLBACK}
        env = {f"LEASEFORGE_OIDC_{name}": value for name, value in settings.items()}
        with serving(processes, scripts, redis_url, tmp_path, PYTHONPATH=str(tmp_path), **env) as client:
            client.headers["Host"] = httpx.URL(CALLBACK).netloc.decode()
            asked = httpx.URL(client.get("/api/auth/oidc/login").headers["location"]).params
            provider.answer_with(provider.sign(provider.claims(asked["nonce"])))
            client.get("/api/auth/oidc/callback", params={"code": "code", "state": asked["state"]})
            return client.get("/console/account").text

    async with fake_provider() as provider:
        assert "ada@example.com" in await asyncio.to_thread(sign_on, provider)
    assert set("+/=") <= set(CLIENT_SECRET)


def test_the_installed_command_names_its_version(scripts: Path, wheel: Path) -> None:
    assert run(scripts / "leaseforge", "version").startswith(f"leaseforge {wheel.name.split('-')[1]}\n")


if IS_OLDEST:

    @pytest.mark.parametrize(
        ("packages", "tests"),
        [
            (("authlib", "cryptography", "joserfc", "pyjwt"), ["tests/auth/oidc/test_forged_tokens.py"]),
            # Before 0.21, its DecodeError is no ValueError.
            (("msgspec",), ["tests/api/jobs/test_edit.py", "tests/api/grpc/test_payloads.py"]),
        ],
        ids=["forged ID tokens", "payloads that are not JSON"],
    )
    def test_bad_input_is_handled_with_the_oldest_packages(tmp_path, packages, tests):
        pins = [pin for pin in oldest_versions() if pin.startswith(packages)]
        run(sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--no-deps", "--target", tmp_path, *pins)

        run("env", f"PYTHONPATH={tmp_path}", sys.executable, "-m", "pytest", *tests, cwd=ROOT)
