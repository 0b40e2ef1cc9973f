"""An algorithm: what it asks, what a site computes and may disclose, how totals update it, and what it reports.

A round calls the methods of `Algorithm` in this order:

1. `ask`, at the aggregator and at each site, names the values to send.
2. `check_disclosure` and `contribute` compute them at each site.
3. `update` turns their totals into the next `State`, at the aggregator, which commits it.
4. `report` derives results from that state.

An algorithm is created anew for each attempt at a round, since anything that it kept in memory would differ after a
crash. Channels and arrays may change from round to round. So one algorithm can run several analyses in turn, with its
stage in ``state.notes``.

A *channel* is one named value that every site sends. *Traits* are the facts that an algorithm declares about itself,
such as whether it trains. The *survey* is the comparison of the sites' columns before round 1.
"""

import inspect
from abc import ABC, abstractmethod
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import Any, ClassVar, Generic, Self, cast

from typing_extensions import TypeVar

from fedjob_protocol._codes.errors import FedJobError
from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms._channels import UPDATE, Channel, Query, Totals
from fedjob_protocol.algorithms._results import Result
from fedjob_protocol.algorithms._site import Site
from fedjob_protocol.algorithms._traits import Traits
from fedjob_protocol.wire import MAX_MESSAGE


class AlgorithmError(FedJobError):
    """The algorithm cannot take this step, now or later. The job fails with the message."""


class DisclosureError(FedJobError):
    """A site's answer would reveal too much. The coordinator reads the message, so it must not quote the data."""


@dataclass(frozen=True, kw_only=True)
class State:
    """All that an algorithm knows between two rounds. The checkpoint's digest covers it, and every site receives it."""

    round: int = 1
    """The current round, from 1."""
    model: Mapping[str, Any] = field(default_factory=dict)
    """The model's tensors by name, in float64. Names never change; shapes only with ``grows_model``."""
    arrays: Mapping[str, Any] = field(default_factory=dict)
    """Arrays of finite numbers, by name, for the algorithm's use. The mapping is empty at first, and may grow or
    shrink."""
    notes: Mapping[str, str] = field(default_factory=dict)
    """Short texts, such as JSON, by name, for the algorithm's use. The mapping is empty at first."""
    preparation: Preparation | None = None
    """For tables: the columns and their categories, as the survey found them."""
    statistics: frozenset[str] = frozenset()
    """In `Algorithm.update`: the tensors that are measured and not learned, such as the means of BatchNorm."""
    fit: Fit | None = None
    """The progress and the estimates of a regression, for the record of this round. It decides the job's end."""
    conclusion: str | None = None
    """Set by `complete`."""

    def levels(self, column: str) -> tuple[str, ...]:
        """Return the categories of a column over all sites, in lower case; ``"0"`` and ``"1"`` for no and yes.

        Values that are rare at every site form the last level, ``(Other)``. Letter case and spaces in the column's name
        make no difference. Raises `AlgorithmError` if the job has no such column, or if the column has numbers other
        than 0 and 1.
        """
        if self.preparation is None:
            raise AlgorithmError("the algorithm reads a column, but the job has no table; set spec.data.name to table")
        try:
            return self.preparation.levels(column)
        except ValueError as error:
            raise AlgorithmError(str(error)) from None

    def replace(self, **fields: Any) -> Self:
        """Return a state with other values of some fields."""
        return replace(self, **fields)

    def with_arrays(self, **arrays: Any) -> Self:
        """Return a state with further arrays, which replace those of the same name."""
        return replace(self, arrays={**self.arrays, **arrays})

    def complete(self, message: str = "the algorithm has its result") -> Self:
        """Return a state that ends the job as ``Complete``."""
        return replace(self, conclusion=message[:MAX_MESSAGE])

    @cached_property
    def __derived__(self) -> dict[object, Any]:
        """The results of `derived`, by function. It is no field, so `replace` does not carry them over."""
        return {}


ValueT = TypeVar("ValueT")


def derived(state: State, function: Callable[[State], ValueT]) -> ValueT:
    """Return the result of a pure function of a state. It is computed once, and lives as long as that state."""
    results: dict[object, ValueT] = state.__derived__
    if function not in results:
        results[function] = function(state)
    return results[function]


StateT = TypeVar("StateT", default=State)
SiteT = TypeVar("SiteT", default=Site)


class Algorithm(ABC, Generic[StateT, SiteT]):
    """The steps of a federated computation.

    fedjob does the rest: it selects the clients, retries failed steps, applies secure aggregation, writes the audit
    logs and commits each round.

    An instance keeps nothing but its parameters: fedjob creates an instance wherever it needs one, and repeats a step
    after a crash. So the methods must depend only on their arguments, not on time, randomness or earlier calls.
    """

    traits: ClassVar[Traits] = Traits()

    @abstractmethod
    def ask(self, state: StateT) -> Mapping[str, Channel]:
        """Return the channels, by name, that each site sends in this step. Sites call it too, and send nothing else."""

    def check_disclosure(self, state: StateT, site: SiteT) -> None:
        """At a site: raise `DisclosureError` if the answer would break the site's limits. By default, accept all."""

    def contribute(self, state: StateT, site: SiteT) -> Mapping[str, Any]:  # noqa: ARG002 - for subclasses
        """At a site: return its values for the channels of `ask`; by default, the ``update`` of one training."""
        return {UPDATE: cast("Site", site).train().update}

    def queries(self, state: StateT) -> Generator[Query, Any, StateT]:
        """With the trait ``has_queries``: yield queries, receive their totals, and return the state for `update`.

        The queries precede `contribute`. Sites see only the round's state and the queries, and nothing is committed
        between two queries.
        """
        yield from ()
        return state

    def answer(self, state: StateT, query: Query, site: SiteT) -> Any:  # noqa: ARG002 - for subclasses
        """At a site: return its integers for a query, after `check_disclosure`."""
        raise AlgorithmError("the algorithm has queries, but no method answer; add one")

    @abstractmethod
    def update(self, state: StateT, totals: Totals) -> StateT:
        """Return the next state, or raise `AlgorithmError`."""

    def report(self, state: StateT) -> Sequence[Result]:  # noqa: ARG002 - for those with results
        """Return the tables, curves and texts for the job's report; by default none.

        With the trait ``stops_itself`` it is called once the state is complete, otherwise after every round.
        """
        return ()


class Analysis(Algorithm):
    """An algorithm that computes a result from the tables of all sites, and ends with `State.complete`."""

    traits: ClassVar[Traits] = Traits(trains=False, needs_all_sites=True, stops_itself=True)


def check_site_methods(algorithm: Algorithm) -> None:
    """Raise `ValueError` if the sites would never call one of an algorithm's methods, or need one that it lacks."""
    traits = algorithm.traits
    if not traits.has_site_code:
        if traits.has_queries:
            raise ValueError("with has_site_code=False, no site answers queries; remove that trait")
        for method in ("check_disclosure", "contribute"):
            if _overrides(algorithm, method):
                raise ValueError(f"with has_site_code=False, no site calls {method}; remove the method or the trait")
    if traits.has_queries:
        for method in ("queries", "answer"):
            if not _overrides(algorithm, method):
                raise ValueError(f"the algorithm has the trait has_queries, but no method {method}; add one")
    elif _overrides(algorithm, "queries") and inspect.isgeneratorfunction(type(algorithm).queries):
        # Only a generator counts: a user's class may have an unrelated attribute of this name.
        raise ValueError("the method queries would never be called; declare the trait has_queries")
    if not traits.trains and not _overrides(algorithm, "contribute"):
        raise ValueError("the analysis has no method contribute; add one")


def _overrides(algorithm: Algorithm, method: str) -> bool:
    return getattr(type(algorithm), method) is not getattr(Algorithm, method)
