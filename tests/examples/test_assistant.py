"""The recipes of apis.md run on a real worker, against the example's mock API."""

import json
import re
import shutil
import signal
import sys
import time
from collections import Counter

import httpx
import pytest

from leaseforge import Client, named_job
from tests import loopback_only
from tests.support import eventually_sync, free_port
from tests.support.docs import ROOT, sources
from tests.support.processes import ProcessGroup
from tests.support.secure_redis import secure_url

EXAMPLE = ROOT / "examples" / "assistant"


class Assistant:
    """The example's processes."""

    def __init__(self, folder, processes, client, redis_url):
        self.folder, self.processes, self.client = folder, processes, client
        self.api_port, self.web_port = free_port(), free_port()
        self.api_url, self.web_url = (f"http://127.0.0.1:{port}" for port in (self.api_port, self.web_port))
        self.http = httpx.Client(timeout=30, trust_env=False, limits=httpx.Limits(max_keepalive_connections=0))
        self.env = {
            "LEASEFORGE_REDIS_URL": secure_url(redis_url, "worker"),
            "LEASEFORGE_LEASE_SECONDS": "4",
            "LEASEFORGE_METRICS_ADDR": "off",
            "MODEL_URL": self.api_url,
            "no_proxy": "*",
        }

    def start(self, *command):
        return self.processes([sys.executable, "-m", "loopback_only", *command], cwd=self.folder, env=self.env)

    def serve(self, module, port):
        server = self.start("uvicorn", f"{module}:app", "--port", str(port))
        server.wait_for_output(f"127.0.0.1:{port}")
        return server

    def start_api(self):
        self.api = self.serve("mock_api", self.api_port)

    def start_worker(self):
        modules = ["provider", "answers", "embeddings", "documents", "agent"]
        self.worker = self.start("leaseforge_cli", "worker", *modules, "--concurrency", "200")

    def set_faults(self, **faults):
        self.http.put(f"{self.api_url}/faults", json=faults).raise_for_status()

    def calls(self, text):
        return [call for call in self.http.get(f"{self.api_url}/calls").json() if text in "".join(call["texts"])]

    def complete(self, prompt):
        return self.client.enqueue("complete", {"prompt": prompt}, queue="model", cost=100)

    def ask(self, prompt):
        """Starts an answer and returns its URL."""
        return f"{self.web_url}/answers/" + self.http.post(f"{self.web_url}/answers", params={"prompt": prompt}).json()

    def follow(self, url):
        """Yields the text of the guide's page after each event, and then the job's state."""
        shown = ""
        with self.http.stream("GET", url) as response:
            for line in response.iter_lines():
                if line.startswith("event: "):
                    kind = line.removeprefix("event: ")
                elif line.startswith("data: "):
                    data = json.loads(line.removeprefix("data: "))
                    shown = shown + data if kind == "value" else data or ""
                    if shown:
                        yield shown

    def results(self, jobs):
        return [self.client.result(job, timeout=60) for job in jobs]


@pytest.fixture(scope="module")
def running(databases, fork_server, tmp_path_factory):
    folder = shutil.copytree(EXAMPLE, tmp_path_factory.mktemp("assistant"), dirs_exist_ok=True)
    shutil.copy(loopback_only.__file__, folder)
    redis_url = databases.clean_database()
    with ProcessGroup(folder, fork_server) as processes, Client(redis_url) as client:
        assistant = Assistant(folder, processes, client, redis_url)
        with assistant.http:
            assistant.start_worker()
            assistant.start_api()
            assistant.serve("web", assistant.web_port)
            yield assistant


@pytest.fixture
def assistant(running):
    yield running
    running.set_faults()
    running.client.set_limits("model", rate=None, max_running=None)


@pytest.mark.parametrize("name", sorted({file.name for file in EXAMPLE.glob("*.py")} - {"mock_api.py"}))
def test_guide_prints_the_file_of_the_example(name):
    printed = re.sub(r'\A""".*"""\n\n', f"# {name}\n", (EXAMPLE / name).read_text("utf-8"))

    assert printed in sources("guides/apis.md", "python")


def test_more_429s_than_attempts_kill_no_job(assistant):
    assistant.set_faults(status=429, retry_after="0")
    job = assistant.complete("limited")
    eventually_sync(lambda: len(assistant.calls("limited")) > 3)

    assistant.set_faults()

    assert assistant.results([job]) == ["LIMITED"]


def test_guide_limits_the_queue_and_its_jobs_have_a_cost(assistant):
    for name in ("limit.py", "ask.py"):
        [program] = [source for source in sources("guides/apis.md", "python") if source.startswith(f"# {name}")]
        (assistant.folder / name).write_text(program)

    assert assistant.start("limit").wait() == 0
    ask = assistant.start("ask")

    assert (ask.wait(), ask.output()) == (0, "WHAT IS A LEASE?\n")
    assert 104 in [assistant.client.job(job.id).cost for job in assistant.client.jobs("type:complete")]


@pytest.mark.parametrize("is_listening", [True, False])
def test_outage_pauses_the_queue_and_uses_no_attempt(assistant, is_listening):
    if is_listening:
        assistant.set_faults(status=503)
    else:
        assistant.api.end()
    jobs = [assistant.complete(f"outage {number}") for number in range(10)]
    eventually_sync(lambda: any(queue.paused for queue in assistant.client.queues()))

    if not is_listening:
        assistant.start_api()
    assistant.set_faults()

    assert assistant.results(jobs) == [f"OUTAGE {number}" for number in range(10)]
    assert {assistant.client.job(job).failures for job in jobs} == {0}


def test_idle_connection_is_dropped_before_the_api_closes_it(assistant):
    assistant.results([assistant.complete("before a rest")])
    time.sleep(3)

    assistant.results([assistant.complete("after a rest")])

    *_, earlier_port, later_port = re.findall(r':(\d+) - "POST /complete', assistant.api.output())
    assert later_port != earlier_port


def test_stop_button_ends_the_call_and_the_stream(assistant):
    assistant.set_faults(stall_on="stop")
    url = assistant.ask("stop now")
    page = assistant.follow(url)
    assert next(page) == "STOP"

    assert assistant.http.post(f"{url}/stop").json() is True

    assert list(page) == ["cancelled"]
    eventually_sync(lambda: [call["is_streaming"] for call in assistant.calls("stop now")] == [False])


def test_answer_passes_waiting_work(assistant):
    assistant.client.set_limits("model", max_running=1)
    assistant.client.pause("model")
    earlier = assistant.complete("turn of a document")
    assistant.ask("turn of a user")

    assistant.client.resume("model")

    assistant.results([earlier])
    assert [call["texts"] for call in assistant.calls("turn of")] == [["turn of a user"], ["turn of a document"]]


def test_unknown_answer_is_not_found(assistant):
    assert assistant.http.get(f"{assistant.web_url}/answers/{named_job('answer').id}").status_code == 404


def test_jobs_share_calls_and_a_bad_text_kills_only_its_job(assistant):
    def embed(texts):
        return assistant.client.enqueue_many(named_job("embed", {"text": text}, queue="embeddings") for text in texts)

    assert assistant.results(embed("#" * size for size in range(1, 301))) == [[size] for size in range(1, 301)]
    sizes = [len(call["texts"]) for call in assistant.calls("#")]
    assert sum(sizes) == 300
    assert 1 < max(sizes) <= 100

    bad, *good = embed(["", "a", "bb"])

    assert assistant.results(good) == [[1], [2]]
    assert assistant.client.wait(bad, timeout=30).state == "dead"


def test_agent_without_an_answer_apologises(assistant):
    assistant.set_faults(stall_on="never answered")
    job = assistant.client.enqueue("research", {"question": "never answered"})
    eventually_sync(lambda: assistant.calls("never answered"))

    [call] = assistant.client.jobs(f"family:{job.id} type:complete")
    assistant.client.cancel(call.id)

    eventually_sync(lambda: "no answer to never answered because of step_failed" in assistant.worker.output())


def test_kill_repeats_only_the_open_calls(assistant):
    # The agent's third call, the document's last part and the answer stall at this text.
    assistant.set_faults(stall_on="topic 2")
    document = "".join(f"línea {number:012}\r\n" for number in range(15_000)) + "topic 2"
    texts = assistant.folder / "texts"
    texts.mkdir()
    (texts / "book").write_bytes(document.encode())
    client = assistant.client
    jobs = [client.enqueue("research", {"question": "why?"}), client.enqueue("translate", {"name": "book"})]
    url = assistant.ask("on topic 2")
    page = assistant.follow(url)
    assert next(page) == "ON TO"
    eventually_sync(lambda: len(assistant.calls("topic 2")) == 3)
    eventually_sync(lambda: sum(child.state == "completed" for child in client.steps(jobs[1])[1].children) == 15)

    killed = assistant.worker
    killed.signal(signal.SIGKILL)
    killed.wait()
    assistant.set_faults()
    assistant.start_worker()

    reply, translation = assistant.results(jobs)
    assert reply == "The answer is 42."
    assert translation == document.upper()
    assert list(page)[-3:] == list(assistant.follow(url))[-3:] == ["ON TOPIC 2", "ON TOPIC 2", "completed"]
    assert re.findall("searching for (.*)", killed.output() + assistant.worker.output()) == ["topic 1", "topic 2"]
    calls = Counter(call["texts"][0] for call in assistant.calls("Research:") + assistant.calls("Translate:"))
    assert calls == {prompt: 2 if "topic 2" in prompt else 1 for prompt in calls}
