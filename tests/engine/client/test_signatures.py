"""Both clients have the same methods, and tools can see them."""

import inspect
import pickle
import pydoc
from collections.abc import Callable
from typing import Any, get_overloads, get_type_hints
from unittest.mock import create_autospec

import pytest

from leaseforge import AsyncClient, Client, JobRef

PUBLIC = {name for name in dir(Client) + dir(AsyncClient) if not name.startswith("_")}
METHODS = sorted(PUBLIC - {"close", "aclose"})


def signatures(method: Callable[..., Any]) -> list[str]:
    """The signatures of all overloads and of the method, with annotations and defaults."""
    variants = [*get_overloads(method), method]
    return [str(inspect.signature(variant)).replace("AsyncIterator", "Iterator") for variant in variants]


@pytest.mark.parametrize("name", ["__init__", *METHODS])
def test_both_clients_have_the_same_signatures_and_docstring(name: str) -> None:
    sync_method, async_method = getattr(Client, name), getattr(AsyncClient, name)

    assert signatures(sync_method) == signatures(async_method)
    assert sync_method.__doc__
    assert sync_method.__doc__ == async_method.__doc__


def test_every_async_method_is_declared_async_so_that_a_forgotten_await_is_reported() -> None:
    for name in METHODS:
        method = getattr(AsyncClient, name)
        for variant in [*get_overloads(method), method]:
            assert inspect.iscoroutinefunction(variant) or inspect.isasyncgenfunction(variant), name


async def test_autospec_mocks_record_calls_and_check_arguments() -> None:
    client, async_client = (create_autospec(kind, instance=True) for kind in (Client, AsyncClient))

    client.enqueue("work", 1, delay=2)
    await async_client.enqueue("work", 1, delay=2)

    client.enqueue.assert_called_once_with("work", 1, delay=2)
    async_client.enqueue.assert_awaited_once_with("work", 1, delay=2)
    with pytest.raises(TypeError):
        client.cancel()
    with pytest.raises(TypeError):
        await async_client.cancel("id", interupt=False)
    await async_client.cancel("id", interrupt=False)
    async_client.cancel.assert_awaited_once_with("id", interrupt=False)


@pytest.mark.parametrize(("kind", "prefix"), [(Client, ""), (AsyncClient, "async ")])
def test_help_shows_a_shared_method_as_the_clients_own(kind, prefix):
    text = pydoc.render_doc(kind, renderer=pydoc.plaintext)

    own = text.partition("Methods defined here:")[2].partition("Data descriptors")[0]
    assert f"|  {prefix}job_log(self, job: JobOrId, /) -> list[LogLine]\n |      Returns the last 200 lines" in own
    assert own.count("Plan[") == 1, "only `run` takes a plan"


@pytest.mark.parametrize("kind", [Client, AsyncClient])
def test_a_shared_method_has_the_name_and_the_result_that_callers_see(kind):
    signature = inspect.signature(kind("redis://127.0.0.1:1/0").purge)

    assert str(signature) == "(queue: str, /, *, erase: bool = False, action_id: str | None = None) -> int"
    assert get_type_hints(kind.purge)["return"] is int
    assert get_type_hints(kind.batch)["return"] == JobRef[kind.batch.__type_params__[0]]
    assert kind.purge.__qualname__ == f"{kind.__name__}.purge"
    assert pickle.loads(pickle.dumps(kind.purge)) is kind.purge


async def test_a_subclass_can_override_a_method_and_call_super(live_queue):
    class Erasing(Client):
        def delete(self, job, /):
            return "erased", super().delete(job, erase=True)

    class AsyncErasing(AsyncClient):
        async def delete(self, job, /):
            return "erased", await super().delete(job, erase=True)

    with Erasing(live_queue.url) as client:
        assert client.delete(live_queue.add()) == ("erased", True)
    async with AsyncErasing(live_queue.url) as async_client:
        assert await async_client.delete(live_queue.add()) == ("erased", True)
    assert live_queue.ready() == []
