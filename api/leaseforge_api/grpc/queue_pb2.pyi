from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class EnqueueTaskRequest(_message.Message):
    __slots__ = ("task_type", "payload", "max_retries", "delay_seconds", "queue", "priority", "idempotency_key", "unique_key", "tags", "traceparent", "key", "key_limit", "expires_seconds", "debounce_seconds", "debounce_for_seconds", "ordered", "cost", "timeout_seconds", "retry_delay_seconds", "max_retry_delay_seconds", "keep_result_seconds", "unique_ttl_seconds", "scheduled_at", "expires_at", "durability")
    TASK_TYPE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    MAX_RETRIES_FIELD_NUMBER: _ClassVar[int]
    DELAY_SECONDS_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_KEY_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_SECONDS_FIELD_NUMBER: _ClassVar[int]
    DEBOUNCE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    DEBOUNCE_FOR_SECONDS_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    RETRY_DELAY_SECONDS_FIELD_NUMBER: _ClassVar[int]
    MAX_RETRY_DELAY_SECONDS_FIELD_NUMBER: _ClassVar[int]
    KEEP_RESULT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_TTL_SECONDS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_AT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    task_type: str
    payload: bytes
    max_retries: int
    delay_seconds: int
    queue: str
    priority: int
    idempotency_key: str
    unique_key: str
    tags: _containers.RepeatedScalarFieldContainer[str]
    traceparent: str
    key: str
    key_limit: int
    expires_seconds: float
    debounce_seconds: float
    debounce_for_seconds: float
    ordered: bool
    cost: float
    timeout_seconds: float
    retry_delay_seconds: float
    max_retry_delay_seconds: float
    keep_result_seconds: float
    unique_ttl_seconds: float
    scheduled_at: float
    expires_at: float
    durability: str
    def __init__(self, task_type: _Optional[str] = ..., payload: _Optional[bytes] = ..., max_retries: _Optional[int] = ..., delay_seconds: _Optional[int] = ..., queue: _Optional[str] = ..., priority: _Optional[int] = ..., idempotency_key: _Optional[str] = ..., unique_key: _Optional[str] = ..., tags: _Optional[_Iterable[str]] = ..., traceparent: _Optional[str] = ..., key: _Optional[str] = ..., key_limit: _Optional[int] = ..., expires_seconds: _Optional[float] = ..., debounce_seconds: _Optional[float] = ..., debounce_for_seconds: _Optional[float] = ..., ordered: _Optional[bool] = ..., cost: _Optional[float] = ..., timeout_seconds: _Optional[float] = ..., retry_delay_seconds: _Optional[float] = ..., max_retry_delay_seconds: _Optional[float] = ..., keep_result_seconds: _Optional[float] = ..., unique_ttl_seconds: _Optional[float] = ..., scheduled_at: _Optional[float] = ..., expires_at: _Optional[float] = ..., durability: _Optional[str] = ...) -> None: ...

class EnqueueTaskResponse(_message.Message):
    __slots__ = ("task_id", "status", "timestamp")
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    STATUS_FIELD_NUMBER: _ClassVar[int]
    TIMESTAMP_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    status: str
    timestamp: int
    def __init__(self, task_id: _Optional[str] = ..., status: _Optional[str] = ..., timestamp: _Optional[int] = ...) -> None: ...

class NewTask(_message.Message):
    __slots__ = ("task_type", "payload", "max_attempts", "delay_seconds", "queue", "priority", "idempotency_key", "unique_key", "tags", "traceparent", "timeout_seconds", "key", "key_limit", "expires_seconds", "debounce_seconds", "debounce_for_seconds", "ordered", "cost", "retry_delay_seconds", "max_retry_delay_seconds", "keep_result_seconds", "unique_ttl_seconds", "scheduled_at", "expires_at", "durability")
    TASK_TYPE_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_FIELD_NUMBER: _ClassVar[int]
    MAX_ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    DELAY_SECONDS_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    PRIORITY_FIELD_NUMBER: _ClassVar[int]
    IDEMPOTENCY_KEY_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_KEY_FIELD_NUMBER: _ClassVar[int]
    TAGS_FIELD_NUMBER: _ClassVar[int]
    TRACEPARENT_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    KEY_LIMIT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_SECONDS_FIELD_NUMBER: _ClassVar[int]
    DEBOUNCE_SECONDS_FIELD_NUMBER: _ClassVar[int]
    DEBOUNCE_FOR_SECONDS_FIELD_NUMBER: _ClassVar[int]
    ORDERED_FIELD_NUMBER: _ClassVar[int]
    COST_FIELD_NUMBER: _ClassVar[int]
    RETRY_DELAY_SECONDS_FIELD_NUMBER: _ClassVar[int]
    MAX_RETRY_DELAY_SECONDS_FIELD_NUMBER: _ClassVar[int]
    KEEP_RESULT_SECONDS_FIELD_NUMBER: _ClassVar[int]
    UNIQUE_TTL_SECONDS_FIELD_NUMBER: _ClassVar[int]
    SCHEDULED_AT_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_FIELD_NUMBER: _ClassVar[int]
    DURABILITY_FIELD_NUMBER: _ClassVar[int]
    task_type: str
    payload: bytes
    max_attempts: int
    delay_seconds: float
    queue: str
    priority: int
    idempotency_key: str
    unique_key: str
    tags: _containers.RepeatedScalarFieldContainer[str]
    traceparent: str
    timeout_seconds: float
    key: str
    key_limit: int
    expires_seconds: float
    debounce_seconds: float
    debounce_for_seconds: float
    ordered: bool
    cost: float
    retry_delay_seconds: float
    max_retry_delay_seconds: float
    keep_result_seconds: float
    unique_ttl_seconds: float
    scheduled_at: float
    expires_at: float
    durability: str
    def __init__(self, task_type: _Optional[str] = ..., payload: _Optional[bytes] = ..., max_attempts: _Optional[int] = ..., delay_seconds: _Optional[float] = ..., queue: _Optional[str] = ..., priority: _Optional[int] = ..., idempotency_key: _Optional[str] = ..., unique_key: _Optional[str] = ..., tags: _Optional[_Iterable[str]] = ..., traceparent: _Optional[str] = ..., timeout_seconds: _Optional[float] = ..., key: _Optional[str] = ..., key_limit: _Optional[int] = ..., expires_seconds: _Optional[float] = ..., debounce_seconds: _Optional[float] = ..., debounce_for_seconds: _Optional[float] = ..., ordered: _Optional[bool] = ..., cost: _Optional[float] = ..., retry_delay_seconds: _Optional[float] = ..., max_retry_delay_seconds: _Optional[float] = ..., keep_result_seconds: _Optional[float] = ..., unique_ttl_seconds: _Optional[float] = ..., scheduled_at: _Optional[float] = ..., expires_at: _Optional[float] = ..., durability: _Optional[str] = ...) -> None: ...

class EnqueueTasksRequest(_message.Message):
    __slots__ = ("tasks",)
    TASKS_FIELD_NUMBER: _ClassVar[int]
    tasks: _containers.RepeatedCompositeFieldContainer[NewTask]
    def __init__(self, tasks: _Optional[_Iterable[_Union[NewTask, _Mapping]]] = ...) -> None: ...

class EnqueueTasksResponse(_message.Message):
    __slots__ = ("results",)
    RESULTS_FIELD_NUMBER: _ClassVar[int]
    results: _containers.RepeatedCompositeFieldContainer[EnqueueResult]
    def __init__(self, results: _Optional[_Iterable[_Union[EnqueueResult, _Mapping]]] = ...) -> None: ...

class EnqueueResult(_message.Message):
    __slots__ = ("task_id", "outcome", "message")
    class Outcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
        __slots__ = ()
        OUTCOME_UNSPECIFIED: _ClassVar[EnqueueResult.Outcome]
        CREATED: _ClassVar[EnqueueResult.Outcome]
        DUPLICATE: _ClassVar[EnqueueResult.Outcome]
        REFUSED: _ClassVar[EnqueueResult.Outcome]
    OUTCOME_UNSPECIFIED: EnqueueResult.Outcome
    CREATED: EnqueueResult.Outcome
    DUPLICATE: EnqueueResult.Outcome
    REFUSED: EnqueueResult.Outcome
    TASK_ID_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    task_id: str
    outcome: EnqueueResult.Outcome
    message: str
    def __init__(self, task_id: _Optional[str] = ..., outcome: _Optional[_Union[EnqueueResult.Outcome, str]] = ..., message: _Optional[str] = ...) -> None: ...

class GetJobRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class Job(_message.Message):
    __slots__ = ("id", "task_type", "queue", "state", "attempts", "progress_percent", "progress_note", "error", "result", "created_at", "finished_at", "result_masked")
    ID_FIELD_NUMBER: _ClassVar[int]
    TASK_TYPE_FIELD_NUMBER: _ClassVar[int]
    QUEUE_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    ATTEMPTS_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_PERCENT_FIELD_NUMBER: _ClassVar[int]
    PROGRESS_NOTE_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    RESULT_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_FIELD_NUMBER: _ClassVar[int]
    FINISHED_AT_FIELD_NUMBER: _ClassVar[int]
    RESULT_MASKED_FIELD_NUMBER: _ClassVar[int]
    id: str
    task_type: str
    queue: str
    state: str
    attempts: int
    progress_percent: int
    progress_note: str
    error: str
    result: bytes
    created_at: float
    finished_at: float
    result_masked: bool
    def __init__(self, id: _Optional[str] = ..., task_type: _Optional[str] = ..., queue: _Optional[str] = ..., state: _Optional[str] = ..., attempts: _Optional[int] = ..., progress_percent: _Optional[int] = ..., progress_note: _Optional[str] = ..., error: _Optional[str] = ..., result: _Optional[bytes] = ..., created_at: _Optional[float] = ..., finished_at: _Optional[float] = ..., result_masked: _Optional[bool] = ...) -> None: ...
