"""How many workers the KEDA triggers ask for. promtool runs the queries; the formula is that of Kubernetes."""

import math
import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.deploy.kubernetes_rendering import KUBERNETES, NAMESPACE, ROOT

SCALED_OBJECT = yaml.safe_load((KUBERNETES / "components/keda/scaled-object.yaml").read_text("utf-8"))["spec"]
TRIGGERS = {trigger["name"]: trigger for trigger in SCALED_OBJECT["triggers"]}
SLOTS = 16


def queue(name, *, ready, paused=0, limited=0, namespace=NAMESPACE):
    """Returns the series of a queue. Two servers report the same values."""
    return {
        f'leaseforge_queue_{metric}{{namespace="{namespace}", instance="{server}", queue="{name}"}}': value
        for metric, value in {"ready": ready, "paused": paused, "limited": limited}.items()
        for server in ("one", "two")
    }


def workers(pods, *, busy, queues=("default",), job="leaseforge-worker", namespace=NAMESPACE):
    """Returns the series of worker pods. `busy` is the number of running jobs in each."""
    series = {}
    for pod in range(pods):
        labels = f'namespace="{namespace}", job="{job}", instance="{job}-{pod}"'
        series |= {f"leaseforge_worker_slots{{{labels}}}": SLOTS, f"leaseforge_active_workers{{{labels}}}": busy}
        series |= {f'leaseforge_worker_queue_info{{{labels}, queue="{name}"}}': 1 for name in queues}
    return series


EMPTY = queue("default", ready=0)
OTHERS = queue("reports", ready=5000) | workers(3, busy=SLOTS, queues=["reports"], job="report-worker")
ELSEWHERE = queue("default", ready=5000, namespace="other") | workers(3, busy=SLOTS, namespace="other")
# name: (series, pods now, depth, busy, pods wanted). None is an empty result.
CASES = {
    "work of other workers": (EMPTY | OTHERS | ELSEWHERE | workers(2, busy=0), 2, 0, 0, 2),
    "busy without a backlog": (EMPTY | workers(20, busy=SLOTS), 20, 0, 1, 20),
    "no metrics of servers": (workers(12, busy=0), 12, None, None, 12),
    "no metrics of servers, busy": (workers(12, busy=SLOTS), 12, None, None, 12),
    "no metrics of workers": (queue("default", ready=5000) | OTHERS, 12, None, None, 12),
    "metrics of some workers": (EMPTY | workers(2, busy=12), 12, 0, 0.75, 12),
    "backlog": (
        queue("default", ready=700) | queue("mail", ready=150) | workers(2, busy=SLOTS, queues=["default", "mail"]),
        *(2, 850, 1, 9),
    ),
    "few long jobs": (queue("default", ready=3) | workers(4, busy=SLOTS), 4, 3, 1, 5),
    "idle": (EMPTY | workers(20, busy=0), 20, 0, 0, 2),
    "paused": (queue("default", ready=5000, paused=1) | workers(8, busy=0), 8, 0, 0, 2),
    "limited": (queue("default", ready=5000, limited=1) | workers(2, busy=4), 2, 0, 0.25, 2),
    "limit not reached": (queue("default", ready=5000, limited=1) | workers(2, busy=SLOTS), 2, 0, 1, 3),
}


def wanted_pods(pods, values):
    """Applies the autoscaler's formula. While a trigger fails, the number may grow but not shrink."""
    proposals = [SCALED_OBJECT["minReplicaCount"]]
    for name, value in values.items():
        trigger = TRIGGERS[name]
        if value is None:
            assert trigger["metadata"]["ignoreNullValues"] == "false"
            proposals.append(pods)
        else:
            ratio = value / float(trigger["metadata"]["threshold"])
            proposals.append(math.ceil(ratio * pods if trigger["metricType"] == "Value" else ratio))
    return min(max(proposals), SCALED_OBJECT["maxReplicaCount"])


@pytest.mark.parametrize(("series", "pods", "depth", "busy", "wanted"), CASES.values(), ids=CASES)
def test_workers_follow_their_own_work(promtool, tmp_path: Path, series, pods, depth, busy, wanted) -> None:
    values = {"depth": depth, "busy": busy}
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": str(value)} for name, value in series.items()],
        "promql_expr_test": [
            {
                "expr": trigger["metadata"]["query"],
                "eval_time": "0m",
                "exp_samples": [] if values[name] is None else [{"labels": "{}", "value": values[name]}],
            }
            for name, trigger in TRIGGERS.items()
        ],
    }
    file = tmp_path / "triggers.yml"
    file.write_text(yaml.safe_dump({"rule_files": [], "tests": [test]}))

    ended = subprocess.run([promtool, "test", "rules", file], capture_output=True, text=True, timeout=60, check=False)

    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert wanted_pods(pods, values) == wanted


def test_the_queries_use_documented_metrics() -> None:
    page = (ROOT / "docs" / "reference/metrics.md").read_text("utf-8")
    names = {name for each in TRIGGERS.values() for name in re.findall(r"leaseforge_\w+", each["metadata"]["query"])}

    assert names
    assert {name for name in names if f"| `{name}` |" not in page} == set()
