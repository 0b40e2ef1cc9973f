"""A site's training rows as an algorithm sees them, in ``site.table``.

The client passes a `PreparedRows` to an algorithm's ``contribute`` and ``check_disclosure``. It shows only the columns
of the model's preparation, so a category has the same codes everywhere. `fedjob_protocol.algorithms.Site` documents
each attribute for the authors of algorithms.

A *code* is a value's position among the levels of its category, or -1 if missing. A *role* is the label, the time
or the event. In a job without a model these are ordinary columns, which ``design.roles`` names.
"""

from collections.abc import Iterator, MutableMapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Literal, NoReturn

import numpy as np

from fedjob_client._models.family import Family
from fedjob_client.data.dataset import Array, Dataset
from fedjob_protocol._tables.preparation import NOT_CATEGORICAL, Preparation
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Kind, Outcome
from fedjob_protocol.algorithms import AlgorithmError, Training
from fedjob_workloads._tables.reading.table import Column, as_category, gaps
from fedjob_workloads._tables.site.cells import as_yes_or_no, column_of, level_lookup
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.preprocessing import inputs


class PreparedRows:
    """Some rows, with the columns of a preparation. The coordinator reads the errors, so they quote no cell."""

    def __init__(self, rows: Rows, preparation: Preparation, dataset: Dataset | None, family: Family | None) -> None:
        self._rows = rows
        self._preparation = preparation
        self._design = preparation.design
        self._dataset = dataset
        self._family = family

    def __len__(self) -> int:
        return len(self._rows.numbers)

    def __getitem__(self, column: str) -> NoReturn:
        raise AlgorithmError("site.table has no []; use its methods numbers, codes or indicators with a column's name")

    @property
    def columns(self) -> tuple[str, ...]:
        return tuple(feature.key for feature in self._preparation.features)

    @property
    def patients(self) -> Array | None:
        return self._rows.patients

    def numbers(self, column: str) -> Array:
        """Return a column in the file's units, with NaN for a missing value."""
        cells = self._column(column)
        if cells.kind is not Kind.CATEGORY and not self._preparation.feature(column).levels:
            return np.asarray(cells.values[self._rows.numbers])
        with suppress(ValueError):  # a category may be coded by numbers
            level_numbers = [float(level) for level in self._preparation.levels(column)]
            lookup = np.array([*level_numbers, np.nan])
            return np.asarray(lookup[self.codes(column)])
        raise AlgorithmError(f"site.table: column {column!r} has categories, not numbers; use codes or indicators")

    def codes(self, column: str) -> Array:
        """Return each row's code. A column of numbers has codes only if all are 0 or 1."""
        cells = self._column(column)
        with _as_algorithm_errors():
            levels = self._preparation.levels(column)
        if cells.kind is not Kind.CATEGORY:
            cells = as_category(cells)
            if not set(cells.levels) <= {NO, YES}:
                raise AlgorithmError(f"site.table: column {column!r} {NOT_CATEGORICAL}")
        return self._positions(cells, levels)

    def indicators(self, column: str) -> Array:
        """Return the one-hot matrix of a category, with the shape (rows, levels)."""
        codes = self.codes(column)
        level_count = len(self._preparation.levels(column))
        return np.asarray(codes[:, None] == np.arange(level_count), dtype=np.float64)

    @property
    def outcome(self) -> Array:
        """The label of each row: 0 or 1 with ``positive``, and otherwise its code or its number."""
        cells = self._role("label")
        if self._design.positive:
            return self._yes_or_no(cells)
        if self._design.roles:  # without a model, the label is an ordinary column
            if self._preparation.feature(cells.key).levels:
                return _missing_as_nan(self.codes(cells.key))
        elif self._preparation.classes:
            return _missing_as_nan(self._positions(cells, self._preparation.classes))
        return np.asarray(cells.values[self._rows.numbers])

    @property
    def time(self) -> Array:
        return np.asarray(self._role("time").values[self._rows.numbers])

    @property
    def event(self) -> Array:
        return self._yes_or_no(self._role("event"))

    def design_matrix(self, *, fill: bool = False) -> Array:
        """Return the standardised inputs. Missing values are NaN, unless they are filled in as for a training."""
        table = self._rows.table
        rows = self._rows.numbers
        x = inputs(table, rows, self._preparation)
        if not fill:
            for position, term in enumerate(self._preparation.terms):
                is_missing = gaps(table.columns[term.feature.key])[rows]
                x[is_missing, position] = np.nan
        return x

    @property
    def examples(self) -> tuple[Array, Array]:
        if self._dataset is None or self._design.outcome is Outcome.NONE:
            raise AlgorithmError("site.table.examples needs a model; use design_matrix() and outcome")
        x = np.asarray(self._dataset.train.x).view()
        y = self._dataset.train.y.view()
        x.flags.writeable = False
        y.flags.writeable = False
        return x, y

    @property
    def family(self) -> Family:
        if self._family is None:
            raise AlgorithmError("site.table.family: the job's model is no regression; name one in spec.model")
        return self._family

    def _column(self, name: str) -> Column:
        with _as_algorithm_errors():
            key = self._preparation.feature(name).key
        cells = column_of(self._rows.table, key, "that the algorithm needs")
        # The server writes the preparation, so it could list an identifier, or the label with all its rare values.
        if cells.kind in UNUSABLE or key == self._design.label:
            raise AlgorithmError(f"site.table: this site does not offer the column {name!r}")
        return cells

    def _role(self, role: Literal["label", "time", "event"]) -> Column:
        """Return the column that ``data.parameters`` names for a role."""
        design = self._design
        if design.roles and role in design.roles:
            return self._column(design.roles[role])
        model_roles = ["label"] if design.time is None else ["time", "event"]
        if design.outcome is Outcome.NONE or role not in model_roles:
            raise AlgorithmError(
                f"site.table: the algorithm reads the {role}; name its column in data.parameters.{role}"
            )
        if role == "time" and design.time:
            return self._rows.table.columns[design.time]
        return self._rows.label

    def _yes_or_no(self, cells: Column) -> Array:
        answers = as_yes_or_no(as_category(cells), self._design.positive or (YES,))
        return _missing_as_nan(answers.values[self._rows.numbers])

    def _positions(self, cells: Column, levels: tuple[str, ...]) -> Array:
        """Return each row's position among the levels of all sites, or -1 for a missing value."""
        invalid = len(levels)
        # Trees that continue an earlier model keep its levels, and take a new value as missing.
        takes_new_as_missing = self._preparation.is_raw and cells.key != self._design.label
        lookup = level_lookup(cells, levels, unknown=-1 if takes_new_as_missing else invalid, missing=-1)
        codes: Array = lookup[cells.values[self._rows.numbers]]
        if (codes == invalid).any():
            raise AlgorithmError(
                f"site.table: column {cells.key!r} has a value that the data check missed; start a new job"
            )
        return codes


def _missing_as_nan(codes: Array) -> Array:
    return np.where(codes < 0, np.nan, codes)


@dataclass(frozen=True, slots=True)
class JoiningSite:
    """A site outside a round, for `Algorithm.check_disclosure`."""

    table: PreparedRows
    min_cell: int
    max_parameter_ratio: float
    memory: MutableMapping[str, Any] = field(default_factory=dict)
    cache: MutableMapping[str, Any] = field(default_factory=dict)
    threads: int = 1

    def train(self, **_: Any) -> Training:
        raise AlgorithmError("site.train may only be called in a round")


@contextmanager
def _as_algorithm_errors() -> Iterator[None]:
    """Turn the preparation's complaint about a column into an error for the algorithm's author."""
    try:
        yield
    except ValueError as error:
        raise AlgorithmError(f"site.table: {error}") from None
