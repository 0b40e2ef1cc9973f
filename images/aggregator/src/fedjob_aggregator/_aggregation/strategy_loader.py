"""Create the strategy of a round, and refuse it if it does not fit the round's settings.

This runs when the operator opens a round. The *sum rule* tells a host how to weight, clip and round its clients'
updates, so that it can upload one sum with the same result.
"""

import math

from fedjob_aggregator._aggregation.own_class import OwnClass
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._privacy.settings import PrivacyUnit, differential, secure_aggregation
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol._steps.loading import load
from fedjob_protocol.aggregator_api import RoundSpec, SumRule, Weighting
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.declaration import MAX_COMPARED, ComparingParameters
from fedjob_protocol.strategies.strategy import MeanStrategy, RobustStrategy, Strategy


def load_for_round(spec: RoundSpec, own: OwnClass | None = None) -> Strategy | Algorithm:
    """Create the strategy of a round.

    Raises:
        Refusal: ``bad-request``, also if the round could end with fewer updates than the strategy needs.
    """
    allowed_class = own or OwnClass()
    allowed_class.check(spec.strategy.name)  # before a user's module could be imported
    strategy = load(spec.strategy)
    name = spec.strategy.name
    _check_privacy(spec, strategy)
    is_initial_round = spec.base is None
    if is_initial_round or not isinstance(strategy, RobustStrategy):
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


def _check_privacy(spec: RoundSpec, strategy: Strategy | Algorithm) -> None:
    name = spec.strategy.name
    traits = as_algorithm(strategy).traits
    if secure_aggregation(spec.privacy) and traits.reads_each_site:
        problem = f"strategy {name} needs each update, which privacy.secureAggregation hides"
        raise Refusal(ErrorCode.BAD_REQUEST, f"{problem}; use a strategy that takes a mean")
    only_averages = not traits.has_site_code and not traits.reads_each_site
    is_plain_mean = only_averages and spec.weighting is Weighting.UNIFORM
    if differential(spec.privacy, PrivacyUnit.CLIENT) and not is_plain_mean:
        problem = f"differential privacy for clients needs a mean with equal weights, not {name} with {spec.weighting}"
        raise Refusal(ErrorCode.BAD_REQUEST, f"{problem}; use FedAvg with weighting Uniform")


def sum_rule(spec: RoundSpec, strategy: Strategy | Algorithm, layout: Layout | None = None) -> SumRule | None:
    """Return how senders add up updates; ``None`` if the round needs each one, or closes before all are there."""
    count = len(spec.participants)
    if spec.base is None:  # the initial round takes a model, not updates
        return None
    if layout:  # it says what an upload holds
        has_unweighted_tensors = bool(layout.exact.tensors)
        is_mean = not has_unweighted_tensors and not layout.keeps_updates
    else:
        is_mean = isinstance(strategy, MeanStrategy)
    waits_for_all = spec.clients_per_round >= count
    takes_sums = spec.has_hosts and is_mean and waits_for_all
    if not takes_sums and not secure_aggregation(spec.privacy):
        return None
    noise = differential(spec.privacy, PrivacyUnit.CLIENT)
    limit: float | None = None
    if noise:
        limit = noise.clip_norm
    elif isinstance(strategy, MeanStrategy):
        limit = strategy.clip_norm
    return SumRule(
        scale_bits=spec.scale_bits,
        weighting=spec.weighting,
        max_weight=spec.max_weight,
        participants=count,
        clip_norm=None if limit == math.inf else limit,
    )
