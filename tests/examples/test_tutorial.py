"""A reader follows docs/tutorial.md from top to bottom, and sees the output that it shows."""

import os
import re
import sys
from pathlib import Path

import httpx
import pytest

from leaseforge import Client, JobState
from tests.support import eventually_sync, free_port
from tests.support.docs import save_file, sources

PAGE = "tutorial.md"


def without_ids(text):
    return re.sub(r"[0-9a-f-]{36}", "ID", text)


def without_times(text):
    return re.sub(r"\d\d:\d\d:\d\d| +<?[\d.]+ m?s\b", "TIME", text)


@pytest.mark.slow
@pytest.mark.timeout(240)
def test_tutorial_works_as_printed(tmp_path, processes, monkeypatch):
    address = f"127.0.0.1:{free_port()}"
    port = str(free_port())
    first_task, send, failing_task, schedule, workflow, web, test = (
        source.replace("8000", port) for source in sources(PAGE, "python")
    )
    _, start, run_send, send_again, fix, show_mail, onboard, serve, run_tests = sources(PAGE, "sh")
    _, sent, printed, attempts, failed, first_mail, report, all_mail, _ = (
        without_ids(text).replace("8000", port) for text in sources(PAGE, "text")
    )
    env = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "LEASEFORGE_API_ADDR": address,
        "LEASEFORGE_LOG_FORMAT": "dev",  # as on a terminal
        "COLUMNS": "100",
        "LEASEFORGE_METRICS_ADDR": "127.0.0.1:0",
    }

    def type_in(commands):
        return processes(["bash", "-ec", commands], cwd=tmp_path, env=env)

    def output_of(commands):
        shell = type_in(commands)
        shell.wait(within_s=70)
        return without_ids(shell.output())

    def wait_until_shown(text):
        eventually_sync(lambda: without_times(text) in without_times(dev.output()), within_s=30)

    def edit(source):
        starts = dev.output().count("worker started")
        save_file(source, tmp_path)
        eventually_sync(lambda: dev.output().count("worker started") > starts, within_s=60)

    for source in (first_task, send, web, test):
        save_file(source, tmp_path)
    dev = type_in(f"exec {start}")
    dev.wait_for_output("Leaseforge is running", within_s=60)
    assert output_of(run_send) == sent
    wait_until_shown(printed)

    monkeypatch.chdir(tmp_path)
    with Client() as client:
        edit(failing_task)
        assert output_of(send_again).endswith(failed)
        wait_until_shown(attempts)
        output_of(fix)
        [dead] = client.jobs("state:dead")
        client.retry(dead.id)
        client.result(dead.id, timeout=30)
        assert output_of(show_mail) == first_mail

        edit(schedule + workflow)
        eventually_sync(lambda: any(info.name == "report" for info in client.schedules()))
        client.run_schedule("report")
        wait_until_shown(report)

        output_of(onboard)
        [job] = eventually_sync(lambda: list(client.jobs("type:onboard state:scheduled")))
        server = type_in(serve)
        server.wait_for_output("Open the link")
        [link] = re.findall(r"http://\S+", server.output())
        assert httpx.get(link, timeout=30).text == "Thank you!\n"
        assert client.wait(job.id, timeout=30).state is JobState.COMPLETED
        assert output_of(show_mail) == all_mail

    assert output_of(run_tests).endswith("OK\n")
