"""Jobs with many objects as arguments. No worker runs them."""

from dataclasses import dataclass
from functools import partial

import msgspec
from pydantic import BaseModel

from bench.features.apps.common import QUEUE, ROWS
from leaseforge import Context, default_client, task


class LineModel(BaseModel):
    """A line of an order. `note` stays unset."""

    sku: str
    quantity: int
    price: float
    note: str = ""


@dataclass
class Line:
    """The same as a dataclass."""

    sku: str
    quantity: int
    price: float
    note: str = ""


@task(queue=QUEUE)
def with_models(lines: list[LineModel]) -> None:
    """Takes Pydantic models."""


@task(queue=QUEUE)
def with_dataclasses(lines: list[Line]) -> None:
    """Takes dataclasses."""


@task(queue=QUEUE)
def with_bytes(_ctx: Context, payload: bytes) -> None:
    """Takes any payload."""


_MODELS = [LineModel.model_validate(row) for row in ROWS]
_LINES = [Line(**model.model_dump()) for model in _MODELS]

enqueue_100_models = partial(with_models.enqueue, _MODELS[:100])
enqueue_5000_models = partial(with_models.enqueue, _MODELS)
enqueue_100_dataclasses = partial(with_dataclasses.enqueue, _LINES[:100])
enqueue_5000_dataclasses = partial(with_dataclasses.enqueue, _LINES)


def enqueue_100_as_bytes() -> None:
    """Stores the same JSON without a check."""
    default_client().enqueue(with_bytes, msgspec.json.encode({"lines": _LINES[:100]}))
