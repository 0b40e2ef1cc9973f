"""One round of an algorithm, without I/O: the half of a site, and that of the aggregator.

Both create a `RoundStep` from the committed state. A site calls `answer` for the tensors to upload. The aggregator
calls `finish` with their totals, and commits the result. If the algorithm has queries, then `next_query` at the
aggregator and `answer_query` at the sites alternate before that. The algorithm may be a user's, so all that it returns
is checked.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache

import numpy as np
from pydantic import TypeAdapter

from fedjob_protocol._codes.errors import FedJobError, Refusal
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._numerics.grid import Grids, Spread
from fedjob_protocol._numerics.halves import NO_HALVES, Halves
from fedjob_protocol._numerics.rounded_update import SPREADS
from fedjob_protocol._numerics.tensor_description import VARIANCES
from fedjob_protocol._numerics.tensors import Array, TensorSchema, TensorSpec, compare_schema
from fedjob_protocol._steps.averaging import Averaging, RobustAveraging
from fedjob_protocol._steps.checkpoint import stored
from fedjob_protocol._steps.holding_back import RoundedStep, without_rests
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol._steps.lazy_arrays import Tensors, narrowed_range
from fedjob_protocol._steps.queries import QueryRun, checked_answer
from fedjob_protocol._steps.shared_grids import spreads_by_tensor, with_gains
from fedjob_protocol._steps.tracebacks import is_raised_by, located
from fedjob_protocol._tables.fit import FitState
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, Query, Result, Site, State, Totals
from fedjob_protocol.algorithms._interface import check_site_methods
from fedjob_protocol.algorithms._results import MAX_RESULT_BYTES


@cache
def _results_adapter() -> TypeAdapter[tuple[Result, ...]]:
    """Return the validator of an algorithm's results. It is built on first use, since sites never need it."""
    return TypeAdapter(tuple[Result, ...])


@contextmanager
def wrap_errors(algorithm: object) -> Iterator[None]:
    """Convert exceptions of an algorithm or a strategy to `AlgorithmError`, except those of the engine's storage."""
    try:
        yield
    except AlgorithmError:
        raise
    except (Exception, SystemExit) as error:
        # The two averaging algorithms only wrap a strategy, which is the class to name.
        culprit = algorithm.strategy if isinstance(algorithm, Averaging | RobustAveraging) else algorithm
        kind = type(culprit)
        modules = [base.__module__ for base in kind.__mro__]
        may_be_transient = isinstance(error, OSError | MemoryError | FedJobError)
        if may_be_transient and not is_raised_by(error, modules):
            raise  # the engine has failed, as in reading a checkpoint, so the commit is tried again
        raise AlgorithmError(f"strategy {kind.__name__} raised {located(error, modules)}") from error


def grown(before: TensorSchema, after: TensorSchema) -> TensorSchema:
    """Return the names and types of a model, with the shapes that a later one has."""
    shapes = {spec.name: spec.shape for spec in after.tensors}
    return TensorSchema.of(
        TensorSpec(name=spec.name, dtype=spec.dtype, shape=shapes.get(spec.name, spec.shape)) for spec in before.tensors
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class NextCheckpoint:
    """The outcome of a round. Tensors are computed when they are read, which may raise `AlgorithmError`."""

    state: State
    model: Tensors
    arrays: Tensors
    metadata: Mapping[str, str]
    results: tuple[Result, ...]
    spreads: Mapping[str, Spread]
    """The totals by tensor, if the round had shared grids."""
    step: RoundedStep | None
    """The way from the base to `model`, if that is rounded."""


class RoundStep:
    """Calls an algorithm for one round, and checks what it returns. Raises `AlgorithmError`."""

    def __init__(
        self,
        algorithm: Algorithm,
        state: State,
        counted: Mapping[int, int],
        grids: Grids | None = None,
        halves: Halves = NO_HALVES,
    ) -> None:
        self.algorithm = algorithm
        self._stored = Tensors.of(state.arrays) if grids else None
        """The arrays of the base, with the rests that are held back."""
        if self._stored is not None:
            state = state.replace(arrays=without_rests(self._stored))
        self._halves = halves
        self.state = state
        self.grids = grids
        self.counted = counted
        """For an algorithm with memory at the clients: the last round in which each one's answer has counted."""
        self._schema = Tensors.of(state.model).schema
        with wrap_errors(algorithm):
            check_site_methods(algorithm)
            self.layout = Layout(algorithm.ask(state), self._schema, algorithm.traits, grids)
        self._queries = QueryRun(algorithm, state)

    def next_query(self, total: Sums | None) -> Query | None:
        """Take the last total, or ``None`` to begin anew; return the next query, or ``None`` at the end."""
        if total is None:
            self._queries = QueryRun(self.algorithm, self.state)
        with wrap_errors(self.algorithm):
            return self._queries.advance(total)

    def answer_query(self, query: Query, site: Site) -> Sums:
        """Return a site's integers, which may be the algorithm's own buffer. Its exceptions are not wrapped."""
        return checked_answer(query, self.algorithm.answer(self.state, query, site))

    def answer(self, site: Site) -> dict[str, Array]:
        """Return the tensors that a site sends. Exceptions of the algorithm and of the trainer are not wrapped."""
        self.algorithm.check_disclosure(self.state, site)
        return self.layout.pack(self.algorithm.contribute(self.state, site))

    def finish(self, totals: Totals) -> NextCheckpoint:
        """Update the state with the totals of the sites' answers, and return the checkpoint to commit."""
        queried = self._queries.state if self.algorithm.traits.has_queries else self.state
        assert queried is not None  # no answer counts before the queries have ended
        grids = self.grids
        spreads = {}
        if grids is not None and SPREADS in totals.values:
            spreads = spreads_by_tensor(grids, totals[SPREADS])
            totals = with_gains(totals, spreads)
            grids = grids.following(spreads, totals.num_clients)
        with wrap_errors(self.algorithm):
            state: object = self.algorithm.update(queried, totals)
            if not isinstance(state, State):
                raise AlgorithmError(f"update returned {type(state).__name__}; return a State, as state.replace() does")
            state = state.replace(round=self.state.round)
            model = Tensors.of(state.model)
            schema = grown(self._schema, model.schema) if self.algorithm.traits.grows_model else self._schema
            try:
                if model.schema is not schema:  # `as_delta` makes all types float32, so only names and shapes count
                    compare_schema(schema.as_delta(), model.schema.as_delta())
                arrays, metadata = stored(self.algorithm.traits, state, self.counted, totals)
            except Refusal as refusal:
                raise AlgorithmError(f"update returned other tensors than the model has: {refusal.detail}") from None
            model = self._rounded(model, schema, statistics=self.state.statistics)
            arrays = self._rounded(arrays, arrays.schema, statistics=frozenset())
            step = None
            # Sites would download the rests with the arrays of an algorithm that runs there.
            if grids is not None and self._stored is not None and not self.algorithm.traits.has_site_code:
                step = RoundedStep(Tensors.of(self.state.model), model, self._stored, grids, self._halves)
            return NextCheckpoint(
                state=state,
                model=step.model() if step else model,
                arrays=step.with_rests(arrays) if step else arrays,
                step=step,
                metadata=metadata | (grids.metadata(model) if grids else {}),
                results=self._results(state),
                spreads=spreads,
            )

    def _rounded(self, values: Tensors, schema: TensorSchema, statistics: frozenset[str]) -> Tensors:
        """Return tensors that round each block to its stored type when it is read, and refuse what is not finite.

        ``statistics`` names the tensors that are measured and not learned, such as BatchNorm's.
        """
        variances = {name for name in statistics if name.endswith(VARIANCES)}

        def read(name: str, begin: int, count: int) -> Array:
            with wrap_errors(self.algorithm):
                block = values.read(name, begin, count)
            if name in variances:  # rounding can take a tiny variance below zero
                block = np.where(block < 0, 0, block)
            try:
                return narrowed_range(schema, name, begin, block)
            except AlgorithmError as error:
                if self.algorithm.traits.trains:
                    raise
                raise AlgorithmError(
                    f"update: {error}; store the totals, and divide in report, which takes NaN"
                ) from None

        return Tensors(schema, read, values.block_elements, apart=variances)

    def _results(self, state: State) -> tuple[Result, ...]:
        """Return the checked results of the algorithm's ``report``, if they are due after this round."""
        traits = self.algorithm.traits
        has_converged = state.fit is not None and state.fit.state is FitState.CONVERGED
        is_complete = state.conclusion is not None or has_converged
        if traits.stops_itself and not is_complete:
            return ()
        has_report = type(self.algorithm).report is not Algorithm.report
        has_model_as_result = traits.trains or state.fit is not None  # `fit` describes a regression
        if not (has_model_as_result or has_report):
            raise AlgorithmError("the analysis has no method report, so the job would have no result; add one")
        reported = self.algorithm.report(state.replace(arrays=Tensors.of(state.arrays)))
        results = _results_adapter().validate_python(reported)
        size = len(_results_adapter().dump_json(results))
        if size > MAX_RESULT_BYTES:
            raise AlgorithmError(f"report: its results take {size} bytes, more than {MAX_RESULT_BYTES}; report fewer")
        return results
