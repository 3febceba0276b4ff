"""Every route of a running server, as its OpenAPI document describes it: requests by the hundred.

Schemathesis makes them and checks each answer: no fault, the status and the body that are documented, wrong data
refused, right data taken.
"""

import shutil
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.leaseforge_processes import SharedServer

SCHEMATHESIS = Path(sys.executable).with_name("schemathesis")

# Nothing is left out without a reason:
LEFT_OUT = (
    ("--exclude-path", "/api/events"),  # a stream that does not end; test_events.py reads it
    ("--exclude-path", "/api/auth/logout"),  # ends the very token all other requests are sent with
    ("--exclude-path", "/api/tokens/{token_id}"),  # the same, as soon as the list of tokens was read
    # Cursors are what a list gave out, and some fields exclude each other: no schema says so. What is right data is
    # shown by the examples, which other tests hold.
    ("--exclude-checks", "positive_data_acceptance"),
)

# Schemathesis does not count 414 as a refusal. With error feedback, it guesses from our error messages that
# optional fields are required, and expects a refusal when they are missing.
# It also expects to find each job that a POST returned. But a purge removes jobs, and a repeated request still
# returns its job, with the status `deleted` (test_jobs.py).
# And it expects a deleted job to stay away, even after it has restored the job. test_jobs.py checks both cases.
CONFIG = """
hooks = "hooks.py"

[checks.negative_data_rejection]
expected-statuses = [400, 401, 403, 404, 405, 406, 409, 414, 415, 422, 428, 429, "5xx"]

[phases.fuzzing.error-feedback]
enabled = false

[[operations]]
include-path-regex = "/[{]job_id[}]"
checks.ensure_resource_availability.enabled = false
checks.use_after_free.enabled = false
"""


def examine(api_server: SharedServer, folder: Path, *options: str, within_s: float) -> None:
    """Runs schemathesis with a service token that may do everything. What it finds is the test's failure."""
    with api_server.process.client(api_server.admin) as client:
        asked = {"name": "schema", "kind": "service", "role": "admin"}
        headers = {"Authorization": f"Bearer {client.post('/api/tokens', json=asked).json()['token']}"}
        (folder / "openapi.json").write_text(client.get("/api/openapi.json").text, encoding="utf-8")
    (folder / "schemathesis.toml").write_text(CONFIG, encoding="utf-8")
    shutil.copy(Path(__file__).with_name("hooks.py"), folder)
    server = api_server.process.process
    before = len(server.output())

    argv: list[str | Path] = [SCHEMATHESIS, "--config-file", "schemathesis.toml", "run", "openapi.json"]
    argv += ["--url", api_server.process.url, "--header", f"Authorization: {headers['Authorization']}", "--no-color"]
    argv += [word for pair in LEFT_OUT for word in pair]
    argv += ["--generation-database", "none", "--request-timeout", "20", *options]
    ran = subprocess.run(argv, capture_output=True, text=True, timeout=within_s, check=False, cwd=folder)

    assert ran.returncode == 0, ran.stdout[-15_000:] + ran.stderr[-2_000:]
    server.check_running()
    with api_server.process.client(headers) as client:
        assert client.get("/api/auth/me").json()["username"] == "service:schema", "the token was lost on the way"
    assert "request_failed" not in server.output()[before:]


@pytest.mark.timeout(400)
def test_the_server_does_what_its_description_says(api_server: SharedServer, tmp_path: Path) -> None:
    options = "--phases examples,coverage --max-examples 5 --seed 1"
    examine(api_server, tmp_path, *options.split(), within_s=380)


def test_events_of_a_job_fit_the_description(api_server: SharedServer) -> None:
    import schemathesis  # the quick tests collect this file without it
    from schemathesis.specs.openapi.checks import response_schema_conformance

    with api_server.process.client(api_server.admin) as client:
        job_id = client.post("/api/jobs", json={"type": "recite"}).json()["id"]
        client.post(f"/api/jobs/{job_id}/cancel").raise_for_status()
        description = schemathesis.openapi.from_dict(client.get("/api/openapi.json").json())
    case = description["/api/jobs/{job_id}/stream"]["GET"].Case(path_parameters={"job_id": job_id})

    response = case.call(base_url=api_server.process.url, headers=dict(api_server.admin))

    assert "event: end" in response.text
    case.validate_response(response, checks=[response_schema_conformance])


@pytest.mark.soak
@pytest.mark.timeout(1_300)
def test_the_server_does_what_its_description_says_for_long(api_server: SharedServer, tmp_path: Path) -> None:
    options = f"--max-examples 60 --max-time 900 --seed {int(time.time())}"
    examine(api_server, tmp_path, *options.split(), within_s=1_200)
