"""The programs of streams.md do what the guide says."""

import runpy
import sys

from leaseforge import Client, Steps, Worker, task
from leaseforge.client.default import redirect_to
from tests.support.docs import save_file, sources


def test_the_guide_streams_a_line_and_counts_children(redis_url, tmp_path, monkeypatch, capsys):
    @task
    def leaf(number: int):
        return number

    @task
    def parent():
        return Steps().map("leaves", [leaf.using(delay=3600 * number).job(number) for number in range(2)])

    for source in sources("guides/streams.md", "python"):
        save_file(source, tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, "poems", raising=False)
    runpy.run_path(str(tmp_path / "test_poems.py"))["test_recite"]()
    tasks = [sys.modules["poems"].recite, parent, leaf]

    with redirect_to(redis_url), Client(redis_url) as client, Worker(tasks, redis_url=redis_url):
        runpy.run_path(str(tmp_path / "listen.py"))
        assert "So long as men can breathe \ncompleted\n" in capsys.readouterr().out

        job = parent.enqueue()

        def release_last_child(text):
            if text == "1 of 2":
                client.run_now(client.steps(job)[0].children[1].id)

        names = runpy.run_path(str(tmp_path / "count.py"), {"print": release_last_child})
        names["show_progress"](client, job.id)
        assert client.result(job) == [0, 1]
