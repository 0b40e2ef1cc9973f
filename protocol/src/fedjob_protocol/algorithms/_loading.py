"""Create what ``spec.strategy`` names. The operator never imports this: it may run the user's code."""

import re
from collections.abc import Mapping
from functools import cache
from importlib.metadata import EntryPoint, entry_points
from typing import Any, Final

from pydantic import ValidationError

from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.builtin import STRATEGIES, implementation
from fedjob_protocol.declaration import ENTRY_POINTS
from fedjob_protocol.errors import ErrorCode, Refusal, quote
from fedjob_protocol.http_application import describe
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy, Strategy

MAX_ARRAYS: Final = 8
"""Maximum number of arrays in a strategy's state."""
_ARRAY_NAME: Final = re.compile(r"[A-Za-z0-9][-A-Za-z0-9_.]{0,62}")


@cache
def offered() -> Mapping[str, EntryPoint]:
    """Return the strategies of other packages by name; searched only once, since that takes time."""
    return {entry.name: entry for entry in entry_points(group=ENTRY_POINTS)}


def load(settings: StrategySettings) -> Strategy | Algorithm:
    """Create a strategy.

    Raises:
        Refusal: ``bad-request``: the name is unknown, or a parameter is wrong.
    """
    if settings.name in STRATEGIES:
        return _built_in(settings)
    entry = offered().get(settings.name)
    if entry is None:
        names = ", ".join(sorted({*STRATEGIES, *offered()}))
        raise Refusal(ErrorCode.BAD_REQUEST, f"strategy {quote(settings.name)} is not known here; available: {names}")
    return _custom(entry, settings.parameters)


def _built_in(settings: StrategySettings) -> Strategy | Algorithm:
    make = implementation(settings.name)
    try:
        parameters = STRATEGIES[settings.name].model_validate(settings.parameters)
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"strategy {settings.name}: {describe(error)}") from None
    strategy: Strategy | Algorithm = make(**dict(parameters))
    return strategy


def _custom(entry: EntryPoint, parameters: Mapping[str, Any]) -> Strategy | Algorithm:
    """Create a strategy of another package, whose errors must not stop the aggregator."""
    try:
        strategy: Strategy | Algorithm = entry.load()(dict(parameters))
        _check_kind(strategy)
    except ValueError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"strategy {entry.name}: {str(error)[:500]}") from error
    except Exception as error:
        detail = f"{type(error).__name__}: {str(error)[:500]}"
        raise Refusal(
            ErrorCode.BAD_REQUEST, f"strategy {entry.name} ({entry.value}) cannot be created: {detail}"
        ) from error
    return strategy


def _check_kind(strategy: object) -> None:
    if isinstance(strategy, Algorithm):
        return
    if isinstance(strategy, RobustStrategy):
        if not isinstance(strategy.least_updates, int):
            raise TypeError(f"least_updates is {strategy.least_updates!r}, expected an integer")
        return
    if not isinstance(strategy, MeanStrategy):
        raise TypeError(f"{type(strategy).__name__} is neither a MeanStrategy nor a RobustStrategy")
    if len(strategy.initial_state) > MAX_ARRAYS:
        raise ValueError(f"{len(strategy.initial_state)} arrays in its state, the limit is {MAX_ARRAYS}")
    wrong = [name for name in strategy.initial_state if not _ARRAY_NAME.fullmatch(name)]
    if wrong:
        raise ValueError(f"{quote(wrong[0])} in its state is not a valid name; use letters, digits, '-', '_' and '.'")
