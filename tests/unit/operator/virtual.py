"""Asynchronous tests in virtual time."""

import functools
import inspect

from tests.support.virtual_time import run


def in_virtual_time(test):
    """Run an asynchronous test in virtual time."""

    @functools.wraps(test)
    def start(**fixtures):
        run(test(**fixtures))

    return start


def within(context, *arguments, **keywords):
    """Run an asynchronous test in virtual time, within a context whose value is its first argument."""

    def decorate(test):
        async def play(**fixtures):
            async with context(*arguments, **keywords) as value:
                await test(value, **fixtures)

        start = in_virtual_time(play)
        _, *fixtures = inspect.signature(test).parameters.values()
        start.__signature__ = inspect.Signature(fixtures)
        return start

    return decorate
