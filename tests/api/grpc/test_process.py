"""`leaseforge gateway` as a process."""

import os
import signal
import subprocess

import grpc

from leaseforge.client import Client
from leaseforge_api.grpc.queue_pb2 import EnqueueTaskRequest
from leaseforge_api.grpc.queue_pb2_grpc import QueueServiceStub
from tests.support.leaseforge_processes import LEASEFORGE, ROOT, start_gateway
from tests.support.processes import StartProcess


def test_it_serves_until_it_is_asked_to_stop(processes: StartProcess, redis_url: str) -> None:
    gateway = start_gateway(processes, redis_url, GATEWAY_AUTH="off")

    with grpc.insecure_channel(gateway.address) as channel:
        answer = QueueServiceStub(channel).EnqueueTask(EnqueueTaskRequest(task_type="a"))
    probed = subprocess.run(
        [*LEASEFORGE, "probe", "gateway", "--ready"],
        cwd=ROOT,
        env={**os.environ, "LEASEFORGE_METRICS_ADDR": gateway.metrics},
        check=False,
    )
    gateway.process.signal(signal.SIGTERM)

    assert gateway.process.wait(within_s=60) == 0
    assert probed.returncode == 0
    with Client(redis_url) as client:
        assert client.job(answer.task_id).type == "a"
