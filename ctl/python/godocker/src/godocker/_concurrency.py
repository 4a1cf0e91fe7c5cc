"""What `_async` and `_sync` do in different ways. SYNC_NAMES in hatch_build.py has the pairs."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar

CALLS_AT_ONCE = 3

T = TypeVar("T")


async def call_in_thread(function: Callable[[], T]) -> T:
    """Calls a function that blocks, while the event loop continues."""
    return await asyncio.to_thread(function)


def call(function: Callable[[], T]) -> T:
    """Calls a function that blocks."""
    return function()


async def for_each_in_tasks(function: Callable[[T], Awaitable[None]], items: Iterable[T]) -> None:
    """Calls a function for a few items at once, until one call fails."""
    remaining = iter(items)

    async def work() -> None:
        for item in remaining:
            await function(item)

    try:
        async with asyncio.TaskGroup() as group:
            for _ in range(CALLS_AT_ONCE):
                group.create_task(work())
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None


def for_each_in_threads(function: Callable[[T], None], items: Iterable[T]) -> None:
    """Calls a function for a few items at once, until one call fails."""
    pool = ThreadPoolExecutor(CALLS_AT_ONCE)
    try:
        list(pool.map(function, items))
    finally:
        # Ctrl-C must not wait for a request that is being retried.
        pool.shutdown(wait=False, cancel_futures=True)
