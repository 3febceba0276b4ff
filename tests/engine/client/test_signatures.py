"""Both clients have the same methods, and tools can see them."""

import inspect
from collections.abc import Callable
from typing import Any, get_overloads
from unittest.mock import create_autospec

import pytest

from leaseforge import AsyncClient, Client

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
