"""A site's model frame, as R calls it: the values of a study's variables in the rows that are analysed.

A site builds it once from its table, and computes every sum of the study from it. Rows narrow in two steps: of 100
offered rows, 80 may be eligible by the subset ``age >= 18``, and the 75 of these without a missing value are analysed.
The survey covers only the analysed rows too. The difference between its sums and the model's would otherwise reveal the
incomplete ones.
"""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar, cast

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import patients_by_value, patients_of
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.tree import FormulaError, Node

_Cached = TypeVar("_Cached")


class Family(Protocol):
    """A regression with independent rows, from the client's built-in models."""

    def likelihood(self, predictors: Any, y: Any) -> tuple[Any, Any, Any]:
        """Return half of each row's deviance, its score and its information with respect to its predictor."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Consent:
    """The permissions in a site's policy. The defaults allow all, for a job's own clients, which have no policy."""

    min_cell: int = 1
    """The fewest patients that a group may have."""
    event_times: bool = True
    """True if sums by the exact time of an event may leave the site."""
    site_estimates: bool = True
    """True if an estimate from this site's rows alone may appear under its name."""
    quantiles: bool = True
    """True if the site counts its values below thresholds that the aggregator chooses."""
    is_masked: bool = False
    """True under secure aggregation."""
    clearance: Clearance | None = None
    """In a project: the verdict of all sites. It decides which figures are withheld, in place of `min_cell`."""
    withheld: frozenset[str] = frozenset()
    """The figures without which the site's own rules accept the model."""

    def withholds(self, *figures: str) -> bool:
        """Return whether one of some figures stays at the site. In a project, the verdict says that."""
        names = self.clearance.withheld if self.clearance else self.withheld
        return any(figure in names for figure in figures)

    @property
    def least_patients(self) -> int:
        """The fewest patients that a sum of this site may describe, by its own limit and by that of its project."""
        return max(self.min_cell, self.clearance.min_cell if self.clearance else 1)

    @property
    def score_groups(self) -> bool:
        """True if rows may be grouped by a model's score, although two similar models' groups differ by single rows."""
        allows_small_groups = self.clearance.is_exception if self.clearance else self.min_cell == 1
        return self.quantiles and allows_small_groups


@dataclass(frozen=True, kw_only=True)
class Frame:
    """The complete rows of the subset. It may have none."""

    selection: Selection
    rows: Any
    """The positions of the analysed rows among the offered ones."""
    values: Mapping[str, Values]
    """The analysed values of each variable, by key. Only variables outside the model can have missing ones."""
    clusters: Any
    """The cluster of each row, numbered from 0. Without ``cluster()`` it is the patient, or ``None``."""
    offered: int
    """The number of rows before the subset."""
    is_partial: bool = False
    """True if the file has rows that no client offers."""
    is_eligible: Any
    """For each offered row, whether it is in the subset."""
    eligible: int
    """The number of rows in the subset, complete or not."""
    missing: tuple[int, ...]
    """For each expression that a complete row needs: the number of eligible rows in which it is missing."""
    undefined: tuple[int, ...]
    """The part of `missing` in which all columns have values, as with the logarithm of a negative number."""
    columns: Mapping[str, Values]
    """The columns that the study reads, with all offered rows."""
    offered_patients: Any = None
    """A hash of the patient of each offered row; ``None`` if each row is another patient."""
    client: int
    consent: Consent
    family: Callable[[str], Family]
    """Looks up a built-in regression by its name, such as ``logistic``."""
    _cache: dict[Hashable, Any] = field(default_factory=dict, init=False)

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def patients(self) -> Any:
        """A hash of the patient of each analysed row, or ``None``."""
        return self.once("patients", lambda: patients_of(self.offered_patients, self.rows))

    @property
    def independent_rows(self) -> Any:
        """The positions among the offered rows of those that the model's errors take for different patients.

        With ``Surv(start, stop, event)``, a patient may have many intervals, and only a second event would matter. The
        outcome may be coded as 0 and 1, or as 1 and 2, so a site that has nothing but ones counts no event.
        """
        formula = self.selection.formula
        study = self.selection.parameters
        if formula.start is None or study.robust or not len(self):
            return self.rows
        values = self.values[formula.outcome.key]
        if study.positive:
            return self.rows[~np.isnan(values.positions(formula.outcome, study.positive))]
        return self.rows[values.data > values.data.min()]

    def numbers(self, variable: Node) -> Floats:
        """Return the values of a variable as numbers; raise `FormulaError` if it has words or dates."""
        return self.once(("numbers", variable.key), lambda: self.values[variable.key].numbers(variable))

    def codes(self, variable: Node, levels: tuple[str, ...]) -> Any:
        """Return each row's position among the levels of all sites, or -1 for a missing value."""

        def compute() -> Any:
            values = self.values[variable.key]
            positions = values.positions(variable, levels)
            has_unknown_level = np.isnan(positions) & ~np.isnan(values.data)
            if has_unknown_level.any():
                raise FormulaError(f"{variable.text} has a value that the data check missed; start a new job")
            return np.nan_to_num(positions, nan=-1).astype(np.int32)

        return self.once(("codes", variable.key, levels), compute)

    def has_rare_level(self, variable: Node) -> bool:
        """Return whether some value of a variable occurs in fewer than ``min_cell`` patients."""
        data = self.values[variable.key].data
        is_known = ~np.isnan(data)
        counts = patients_by_value(data[is_known], patients_of(self.patients, is_known))
        return bool((counts < self.consent.min_cell).any())

    def once(self, name: Hashable, compute: Callable[[], _Cached]) -> _Cached:
        """Keep a result for later rounds. It must follow from the frame and ``name``, since a restart loses it."""
        if name not in self._cache:
            self._cache[name] = compute()
        return cast("_Cached", self._cache[name])


def model_frame(
    selection: Selection,
    columns: Mapping[str, Values],
    groups: Mapping[str, Values],
    *,
    patients: Any = None,
    client: int,
    consent: Consent,
    family: Callable[[str], Family],
) -> Frame:
    """Compute the variables and select the rows; raise `FormulaError`.

    ``columns`` are those whose values the study reads. ``groups`` are those of which it only matters which cells are
    missing or equal, such as the id of a cluster.
    """
    formula = selection.formula
    values = {variable.key: evaluate(variable, columns) for variable in selection.variables}
    all_columns = {**groups, **columns}
    is_eligible = _subset(selection.parameters.subset, columns)
    is_analysed = is_eligible.copy()
    missing = []
    undefined = []
    for node in selection.required:
        required = values[node.key] if node.key in values else evaluate(node, all_columns)
        is_missing = np.isnan(required.data)
        if formula.start and formula.time and node.key == formula.time.key:
            # R's Surv() makes a stop that is not after its start a missing value.
            starts = values[formula.start.key].numbers(formula.start)
            is_missing |= starts >= required.numbers(node)
        excluded = np.flatnonzero(is_missing & is_eligible)
        is_analysed[excluded] = False
        lacks_a_cell = np.any([np.isnan(all_columns[key].data[excluded]) for key in node.columns], axis=0)
        missing.append(len(excluded))
        undefined.append(len(excluded) - int(lacks_a_cell.sum()))

    rows = np.flatnonzero(is_analysed)
    if not is_analysed.all():
        values = {key: offered.of(rows) for key, offered in values.items()}
    _check_values(selection, values)
    return Frame(
        selection=selection,
        rows=rows,
        values=values,
        clusters=_clusters(formula.cluster, groups, patients, rows),
        offered_patients=patients,
        offered=len(is_analysed),
        is_eligible=is_eligible,
        eligible=int(is_eligible.sum()),
        missing=tuple(missing),
        undefined=tuple(undefined),
        columns=columns,
        client=client,
        consent=consent,
        family=family,
    )


def _subset(condition: Node | None, columns: Mapping[str, Values]) -> Any:
    """Return for each row whether the condition is true. A missing one counts as false."""
    if condition is None:
        any_column = next(iter(columns.values()))
        return np.ones(len(any_column.data), dtype=bool)
    values = evaluate(condition, columns)
    is_yes_or_no = values.is_worded and set(values.levels) <= {NO, YES}
    if values.kind != "Logical" and not is_yes_or_no:
        raise FormulaError(f"the subset {condition.text} is no condition; compare it, as in age >= 18")
    return values.numbers(condition) == 1


def _check_values(selection: Selection, values: Mapping[str, Values]) -> None:
    """Refuse infinite numbers and negative times."""
    formula = selection.formula
    for variable in selection.modelled:
        analysed = values[variable.key]
        if analysed.kind != "Category" and np.isinf(analysed.numbers(variable)).any():
            remedy = "leave them out with a subset, or change the term, as in log(x + 1)"
            raise FormulaError(f"{variable.text} is infinite in some rows; {remedy}")
    for variable in selection.computed_descriptions:
        if np.isinf(values[variable.key].data).any():
            raise FormulaError(f"{variable.text} is infinite in some rows; use a subset, or change its definition")
    for time in filter(None, (formula.start, formula.time)):
        if (values[time.key].numbers(time) < 0).any():
            raise FormulaError(f"the time {time.text} is negative in some rows; correct them, or use a subset")


def _clusters(cluster: Node | None, groups: Mapping[str, Values], patients: Any, rows: Any) -> Any:
    """Number the cluster of each analysed row. With ``cluster(.site)``, all rows of the site are one."""
    if cluster is None and patients is None:
        return None
    if cluster is None:
        codes = patients[rows]
    elif cluster.columns:
        codes = groups[name_key(cluster.name)].data[rows]
    else:
        codes = np.zeros(len(rows))
    # Numbered by their first rows, so that the order of sums does not depend on how a file was saved.
    _, first_rows, cluster_of_row = np.unique(codes, return_index=True, return_inverse=True)
    rank_by_first_row = np.argsort(np.argsort(first_rows))
    return rank_by_first_row[cluster_of_row]
