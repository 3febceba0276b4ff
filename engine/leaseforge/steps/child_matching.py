"""Finds the child of each job of `map` or `call`, when a later attempt builds the jobs again.

A list matches equal jobs, a dictionary its keys, and `call` its name. Redis keeps the digests of jobs, so every release
must compute the same ones.
"""

from collections import defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from itertools import islice
from typing import Any

from leaseforge.model.job_request import NewJob
from leaseforge.model.steps import MAX_CHILD_KEY_BYTES, MAX_CHILDREN, Child, ChildKey
from leaseforge.steps.waits import BadStep
from leaseforge.values import payloads


@dataclass(frozen=True, slots=True)
class ChildJobs:
    """The jobs that one attempt passes to `map` or `call`. Only a dictionary has `keys`."""

    jobs: Sequence[NewJob]
    keys: Sequence[ChildKey] | None = None
    is_call: bool = False

    def check(self) -> None:
        """Raises BadStep for a wrong job or key."""
        for job in self.jobs:
            if not isinstance(job, NewJob):
                raise BadStep(f"needs jobs, not {type(job).__name__}: create them with `your_task.job(...)`")
        for key in self.keys or ():
            if type(key) not in (str, int):
                raise BadStep(f"needs strings or integers as keys, not {type(key).__name__}: convert them with `str`")
            if not _is_storable(key):
                raise BadStep(f"needs keys of at most 64 bits, or {MAX_CHILD_KEY_BYTES:,} bytes of valid Unicode")


def _is_storable(key: ChildKey) -> bool:
    if isinstance(key, int):
        return -(2**63) <= key < 2**64
    return key.encode(errors="ignore")[:MAX_CHILD_KEY_BYTES].decode(errors="ignore") == key


def list_jobs(jobs: Any, *, is_call: bool) -> ChildJobs:
    """Reads the argument of `map`. It stops after one job too many, because a generator may be endless."""
    if isinstance(jobs, Mapping):
        return ChildJobs(list(jobs.values()), [payloads.to_plain(key) for key in jobs])
    return ChildJobs(list(islice(jobs, MAX_CHILDREN + 1)), is_call=is_call)


def has_keys(children: Sequence[Child]) -> bool:
    """Returns whether a dictionary has started these children."""
    return all(child.key is not None for child in children)


def match_children(children: Sequence[Child], given: ChildJobs) -> Sequence[Child | None]:
    """Returns the child of each job, or None."""
    if given.is_call and len(children) == 1:
        return children
    if given.keys is not None and has_keys(children):
        by_key = {child.key: child for child in children}
        return [by_key.get(key) for key in given.keys]
    matches = match_equal_jobs(children, given.jobs)
    if all(matches) or len(children) != len(given.jobs):
        return matches
    # A record without `digests` has only the order of its children.
    if not children[0].digest:
        return children
    if given.keys is not None and set(given.keys) == set(range(len(children))):
        return [children[int(key)] for key in given.keys]
    return matches


def match_equal_jobs(children: Sequence[Child], jobs: Sequence[NewJob]) -> list[Child | None]:
    """Returns the child with the same type and payload for each job, or None. Equal jobs take theirs in order."""
    by_digest: dict[str, deque[Child]] = defaultdict(deque)
    for child in children:
        by_digest[child.digest].append(child)
    return [by_digest[digest].popleft() if by_digest[digest] else None for digest in digest_jobs(jobs, children)]


def digest_jobs(jobs: Sequence[NewJob], children: Sequence[Child]) -> list[str]:
    """Sets count in sorted order. A child that 1.0.0rc3 started has the digest of their order at that time."""
    known = {child.digest for child in children}
    digests = []
    for job in jobs:
        digest = digest_job(job.type, job.full_payload or job.payload)
        is_sorted = job.sorted_payload and digest not in known
        digests.append(digest_job(job.type, job.sorted_payload or b"") if is_sorted else digest)
    return digests


def digest_job(job_type: str, payload: bytes) -> str:
    """Identifies a type and a payload, whatever the order of its keys."""
    return sha256(job_type.encode() + b" " + payloads.sort_keys(payload)).hexdigest()[:16]
