"""The hashes by which an idempotency key recognises a repeated request."""

from dataclasses import replace
from hashlib import sha256

import msgspec

from leaseforge.model.job_request import NewJob
from leaseforge.model.validation import JSON
from leaseforge.values.payloads import sort_keys

_pack = msgspec.msgpack.Encoder().encode


def idempotency_fields(job: NewJob) -> dict[str, str]:
    """Returns the fields for `find_duplicate` in enqueue/lib/admission.lua. A repeat may match any of the hashes."""
    if job.as_sent:  # a deploy may change the options of the task between a request and its repeat
        job = replace(job, **job.as_sent)
    key = job.idempotency_key if job.bulk_position is None else f"{job.idempotency_key}#{job.bulk_position}"
    fields = {"idem": key_digest(job.created_by, key), "body": body_hash(job)}
    if key and "#" in key:
        # The first job of the list `order` and the single job `order#0` have the same digest. See `choose_idem`.
        fields["idem_mark"] = "=" if job.bulk_position is None else "#"
    if job.parent and job.idempotency_key == job.id:
        return fields  # the key of a follow-up, which is only repeated byte for byte
    payload = job.full_payload or job.payload
    if job.key is None:
        # Layout 1 had no option `key`.
        fields["body_layout_1"] = _request_hash(job, payload)
    if job.content_type == JSON and (in_order := sort_keys(job.sorted_payload or payload)) != payload:
        fields["body_sorted"] = _request_hash(job, job.key, in_order)
    return fields


def key_digest(created_by: str | None, idempotency_key: str | None) -> str:
    """The name under which an idempotency key is stored. Each creator has its own keys."""
    return sha256(f"{created_by or ''}\0{idempotency_key}".encode()).hexdigest()


def body_hash(job: NewJob) -> str:
    """SHA-256 of everything in a request but the job id. All processes of a layout must compute the same one."""
    return _request_hash(job, job.key, job.full_payload or job.payload)


def _request_hash(job: NewJob, *last_parts: object) -> str:
    parts = (
        job.type,
        job.content_type,
        job.queue,
        job.priority,
        job.delay_ms,
        job.at.timestamp() if job.at else None,
        job.options.encode(),
        job.tags,
        job.unique_key,
        *last_parts,
    )
    timing = (job.debounce_ms, job.debounce_for_ms, job.expires_ms, job.expires_at and job.expires_at.timestamp())
    # A request without these options must match a stored hash that lacks them.
    return sha256(_pack((*parts, timing) if any(timing) else parts)).hexdigest()
