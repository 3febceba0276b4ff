"""`Adapter`: what differs for the tasks of another library, whose jobs store arguments in their own form."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self

from leaseforge.model.job_request import NewJob
from leaseforge.model.payload_shape import Schema
from leaseforge.model.task_options import Computed
from leaseforge.tasks.codec import Codec
from leaseforge.values.changed_types import ValueDecoder


@dataclass(frozen=True, slots=True)
class Adapter:
    """The first four are those of `Codec`. Change them with `task.copy(adapter=replace(task.adapter, ...))`."""

    key_examples: Callable[[], dict[str, str]]
    describe_function: Callable[[Any], Computed]
    list_schemas: Callable[[], list[Schema]]
    result_decoder: Callable[[], ValueDecoder]
    translate_retry: Callable[..., NewJob | None] | None = None
    """See `RetryTranslator`. With it, the library's own rules check the payload of a `Retry`."""
    expected_errors: tuple[type[BaseException], ...] = ()
    """A job that dies of one of these is not logged as an error."""
    report_crash: Callable[[str, bytes, str], None] | None = None
    """Gets the id, payload and error message of a job that has died with its child process."""

    @classmethod
    def from_codec(cls, codec: Codec) -> Self:
        """Returns the adapter of a plain task."""
        return cls(codec.key_examples, codec.describe_function, codec.list_schemas, codec.result_decoder)
