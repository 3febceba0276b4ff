"""The examples of docs/guides/context.md carry their values."""

import sys

from tests.support.docs import sources

REQUEST = """
import django, django.conf, sys
from leaseforge.testing import run_task

@task
def show():
    print(translation.get_language(), get_contextvars(), dict(baggage.get_all()), "sentry_sdk" in sys.modules)

django.conf.settings.configure()
django.setup()
request_id.set("r-1")
translation.activate("de")
bind_contextvars(user=3)
context.attach(baggage.set_baggage("experiment", "b", baggage.set_baggage("other", "x")))
run_task(send_receipt.job(7))
run_task(show)
"""


def test_examples_carry_their_values(processes, tmp_path):
    (tmp_path / "guide.py").write_text("".join(sources("guides/context.md", "python")) + REQUEST)

    program = processes([sys.executable, "-m", "guide"], cwd=tmp_path)

    assert program.wait() == 0, program.output()
    assert program.output() == "receipt 7 for request r-1\nde {'user': 3} {'experiment': 'b'} False\n"
