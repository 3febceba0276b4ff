"""Makes a result final in Celery's own worker. test_behaviour.py loads it with `--include`.

Celery publishes a retry before it stores the state RETRY. Another process can end the task in between. The late RETRY
then replaces the result for good. Leaseforge has no such race, so the comparison leaves it out.
"""

import fcntl
from pathlib import Path

from celery import states
from celery.backends.redis import RedisBackend

store_result = RedisBackend.store_result


def store_unless_ended(backend, task_id, result, state, *args, **kwargs):
    with Path(f"{task_id}.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if state in states.READY_STATES or backend.get_state(task_id) not in states.READY_STATES:
            return store_result(backend, task_id, result, state, *args, **kwargs)
    return result


RedisBackend.store_result = store_unless_ended
