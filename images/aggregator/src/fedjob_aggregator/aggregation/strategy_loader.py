"""Create strategies by name: the built-in ones, and those of installed packages."""

import math
import re
from collections.abc import Mapping
from functools import cache
from importlib.metadata import EntryPoint, entry_points
from typing import Any, Final

from pydantic import ValidationError

from fedjob_protocol.aggregator_api import RoundSpec, StrategySettings, SumRule, Weighting
from fedjob_protocol.builtin import STRATEGIES, implementation
from fedjob_protocol.declaration import ENTRY_POINTS, MAX_COMPARED, ComparingParameters
from fedjob_protocol.errors import ErrorCode, Refusal, quote
from fedjob_protocol.http_application import describe
from fedjob_protocol.privacy.settings import PrivacyUnit, differential, secure_aggregation
from fedjob_protocol.strategies.newton import Newton
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy, Strategy

MAX_ARRAYS: Final = 8
"""Maximum number of arrays in a strategy's state."""
_ARRAY_NAME: Final = re.compile(r"[A-Za-z0-9][-A-Za-z0-9_.]{0,62}")


@cache
def offered() -> Mapping[str, EntryPoint]:
    """Return the strategies of other packages by name; searched only once, since that takes time."""
    return {entry.name: entry for entry in entry_points(group=ENTRY_POINTS)}


def load(settings: StrategySettings) -> Strategy | Newton:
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


def load_for_round(spec: RoundSpec) -> Strategy | Newton:
    """Create the strategy of a round.

    Raises:
        Refusal: ``bad-request``, also if the round could end with fewer updates than the strategy needs.
    """
    strategy, name = load(spec.strategy), spec.strategy.name
    _check_privacy(spec, strategy)
    if not isinstance(strategy, RobustStrategy) or spec.base is None:
        return strategy
    if spec.min_reports < strategy.least_updates:
        raise Refusal(
            ErrorCode.BAD_REQUEST,
            f"strategy {name} needs at least {strategy.least_updates} updates, minReports is {spec.min_reports}",
        )
    if isinstance(strategy, ComparingParameters) and spec.clients_per_round > MAX_COMPARED:
        raise Refusal(
            ErrorCode.BAD_REQUEST,
            f"strategy {name} compares at most {MAX_COMPARED} updates, clientsPerRound is {spec.clients_per_round}",
        )
    return strategy


def _check_privacy(spec: RoundSpec, strategy: Strategy | Newton) -> None:
    name = spec.strategy.name
    if secure_aggregation(spec.privacy) and isinstance(strategy, RobustStrategy):
        found = f"strategy {name} needs each update, which privacy.secureAggregation hides"
        raise Refusal(ErrorCode.BAD_REQUEST, f"{found}; use a strategy that takes a mean")
    is_plain_mean = isinstance(strategy, MeanStrategy) and spec.weighting is Weighting.UNIFORM
    if differential(spec.privacy, PrivacyUnit.CLIENT) and not is_plain_mean:
        found = f"differential privacy for clients needs a mean with equal weights, not {name} with {spec.weighting}"
        raise Refusal(ErrorCode.BAD_REQUEST, f"{found}; use FedAvg with weighting Uniform")


def _built_in(settings: StrategySettings) -> Strategy | Newton:
    make = implementation(settings.name)
    try:
        parameters = STRATEGIES[settings.name].model_validate(settings.parameters)
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"strategy {settings.name}: {describe(error)}") from None
    strategy: Strategy | Newton = make(**dict(parameters))
    return strategy


def _custom(entry: EntryPoint, parameters: Mapping[str, Any]) -> Strategy:
    """Create a strategy of another package, whose errors must not stop the aggregator."""
    try:
        strategy: Strategy = entry.load()(dict(parameters))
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


def sum_rule(spec: RoundSpec, strategy: Strategy | Newton) -> SumRule | None:
    """Return how senders fold their updates; ``None`` if the round needs each one, or closes before all are there."""
    count = len(spec.participants)
    takes_sums = spec.has_hosts and isinstance(strategy, MeanStrategy) and spec.clients_per_round >= count
    if not (spec.base and (takes_sums or secure_aggregation(spec.privacy))):
        return None
    noise = differential(spec.privacy, PrivacyUnit.CLIENT)
    limit = noise.clip_norm if noise else strategy.clip_norm if isinstance(strategy, MeanStrategy) else None
    return SumRule(
        scale_bits=spec.scale_bits,
        weighting=spec.weighting,
        max_weight=spec.max_weight,
        participants=count,
        clip_norm=None if limit == math.inf else limit,
    )
