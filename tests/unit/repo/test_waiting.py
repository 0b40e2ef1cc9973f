"""Both forms of waiting return the condition's result, and explain a timeout."""

import asyncio

import pytest

from tests.support.virtual_time import run
from tests.support.waiting import async_wait_until, wait_until


def in_a_loop(condition, *arguments):
    return run(async_wait_until(condition, *arguments))


def as_a_coroutine(condition, *arguments):
    return in_a_loop(lambda: asyncio.sleep(0, condition()), *arguments)


pytestmark = pytest.mark.parametrize("wait", [wait_until, in_a_loop, as_a_coroutine])


def test_the_first_truthy_result_is_returned(wait):
    results = iter([None, [], "ready", "later"])
    assert wait(lambda: next(results), "a result") == "ready"


def test_a_timeout_describes_the_state_after_the_last_check(wait):
    log = []
    with pytest.raises(AssertionError, match="not within 0 s: a start; the log ends with crashed"):
        wait(lambda: log.append("crashed"), lambda: f"a start; the log ends with {log[-1]}", 0)
