"""Sites whose tables are arrays, and the rounds of boosting among them."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from typing import Any

import numpy as np

from fedjob_protocol._steps.queries import QueryRun, checked_answer
from fedjob_protocol._tables.preparation import Feature, Preparation
from fedjob_protocol._tables.summary import Design
from fedjob_protocol.algorithms import Query, State, Totals
from fedjob_workloads._trees.algorithm import Boosting
from fedjob_workloads._trees.boosting.arrays import Array
from fedjob_workloads._trees.boosting.forest import Forest


@dataclass(frozen=True)
class Table:
    """Rows as trees read them. ``levels`` has the columns that are categories."""

    x: Array
    outcome: Array
    classes: int = 0
    levels: dict[int, int] = field(default_factory=dict)
    weights: tuple[float, ...] | None = None
    patients: Array | None = None

    def __len__(self) -> int:
        return len(self.x)

    def numbers(self, column: str) -> Array:
        return self.x[:, int(column)].astype(np.float64)

    def codes(self, column: str) -> Array:
        return np.nan_to_num(self.numbers(column), nan=-1).astype(np.int64)

    def take(self, rows: Any) -> "Table":
        return replace(self, x=self.x[rows], outcome=self.outcome[rows])

    @property
    def preparation(self) -> Preparation:
        levels = {column: tuple(map(str, range(count))) for column, count in self.levels.items()}
        return Preparation.model_construct(
            design=Design.model_construct(),
            features=tuple(Feature(key=str(at), levels=levels.get(at)) for at in range(self.x.shape[1])),
            classes=tuple(map(str, range(self.classes))),
            class_weights=self.weights,
        )


@dataclass
class Site:
    table: Table
    threads: int = 1
    min_cell: int = 1
    cache: dict[str, Any] = field(default_factory=dict)


def mixed_table(rows: int, classes: int, seed: int = 0) -> Table:
    """Return three numbers and two categories, some with gaps that say something about the label."""
    random = np.random.default_rng(seed)
    x = np.column_stack(
        [random.normal(size=rows), random.lognormal(size=rows), *(random.integers(0, n, rows) for n in (6, 5, 40))]
    )
    signal = x[:, 0] * (x[:, 2] - 2) + np.log(x[:, 1]) + 2 * (x[:, 3] % 2) + np.sin(x[:, 4]) + random.normal(size=rows)
    x[(random.random(rows) < 0.3) & (signal > 1), 1] = np.nan
    x[(random.random(rows) < 0.2) & (signal < 0), 3] = np.nan
    labels = np.searchsorted(np.linspace(-1, 3, classes + 1)[1:-1], signal) if classes else signal
    return Table(x, labels.astype(np.float64), classes, {3: 5, 4: 40})


def state_of(table: Table, forest: Forest | None = None) -> State:
    preparation = table.preparation
    tensors = (forest or Forest.empty(preparation)).tensors()
    return State(model={name: each.astype(np.float64) for name, each in tensors.items()}, preparation=preparation)


def states(
    algorithm: Boosting, sites: Sequence[Any], start: Forest | None = None, before: Callable[[Query], Any] | None = None
) -> Iterator[State]:
    """Yield the state after each round. ``before`` is called before each query."""
    state = state_of(sites[0].table, start)
    while True:
        run, total = QueryRun(algorithm, state), None
        while query := run.advance(total):
            if before:
                before(query)
            total = reduce(np.add, (checked_answer(query, algorithm.answer(state, query, site)) for site in sites))
        answers = [algorithm.contribute(state, site) for site in sites]
        sums = {name: np.sum([each[name] for each in answers], 0, np.float64) for name in algorithm.ask(state)}
        assert run.state is not None
        yield (state := algorithm.update(run.state, Totals(sums, {}, len(sites))))


def last_state(algorithm: Boosting, sites: Sequence[Any], rounds: int, **options: Any) -> State:
    each = states(algorithm, sites, **options)
    return [next(each) for _ in range(rounds)][-1]


def grow(table: Table, rounds: int, *, start: Forest | None = None, **parameters: Any) -> Forest:
    """Return the forest of two sites that share a table."""
    sites = [Site(table.take(slice(first, None, 2))) for first in range(2)]
    return Forest.of(last_state(Boosting(**parameters), sites, rounds, start=start).model)


def as_bytes(state: State) -> Any:
    return {name: each.tobytes() for name, each in state.model.items()}, dict(state.notes)
