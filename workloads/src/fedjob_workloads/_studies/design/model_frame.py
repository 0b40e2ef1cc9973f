"""A site's model frame: the values of a study's variables in the rows that are analysed."""

from collections.abc import Callable, Hashable, Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol, TypeVar, cast

import numpy as np

from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._schemas.study_parameters import Selection
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.patients import (
    patients_by_value,
    patients_of,
)
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.values import Values

_Cached = TypeVar("_Cached")


class Family(Protocol):
    """A regression with independent rows, from the client's built-in models."""

    def likelihood(self, predictors: Any, y: Any) -> tuple[Any, Any, Any]:
        """Return half of each row's deviance, its score and its information with respect to its predictor."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Consent:
    """The permissions in a site's policy. The defaults are those of a client that the job starts."""

    min_cell: int = 1
    """The fewest patients that a group may have."""
    event_times: bool = True
    """Sums by the exact time of an event."""
    site_estimates: bool = True
    """An estimate from this site's rows alone, under its name."""
    quantiles: bool = True
    """Counts of the values below thresholds that the server chooses."""


@dataclass(frozen=True, kw_only=True)
class Frame:
    """The complete rows of the subset. It may have none."""

    selection: Selection
    rows: Any
    """Their positions among the rows that the site has offered."""
    values: Mapping[str, Values]
    """Of `Selection.variables`, by key. Only those that the model does not need have gaps."""
    clusters: Any
    """A number from 0 for each row, or ``None`` without ``cluster()``."""
    offered: int
    is_partial: bool = False
    """True if the file has rows that no client offers."""
    eligible: int
    """The rows of the subset, with their gaps."""
    missing: tuple[int, ...]
    """For each of `Selection.required`: the eligible rows in which it has a gap."""
    undefined: tuple[int, ...]
    """Those of them whose columns have no gap, as with the logarithm of a negative number."""
    columns: Mapping[str, Values]
    """Of all offered rows."""
    offered_patients: Any = None
    """A hash of the patient of each offered row; ``None`` if each row is another patient."""
    client: int
    consent: Consent
    family: Callable[[str], Family]
    _cache: dict[Hashable, Any] = field(default_factory=dict, init=False)

    def __len__(self) -> int:
        return len(self.rows)

    @property
    def patients(self) -> Any:
        """A hash of the patient of each analysed row, or ``None``."""
        return self.once("patients", lambda: patients_of(self.offered_patients, self.rows))

    def numbers(self, variable: Node) -> Floats:
        """Return the values of a variable as numbers; raise `FormulaError` if it has words or dates."""
        return self.once(("numbers", variable.key), lambda: self.values[variable.key].numbers(variable))

    def codes(self, variable: Node, levels: tuple[str, ...]) -> Any:
        """Return each row's position among the levels of all sites, or -1 for a gap."""

        def compute() -> Any:
            values = self.values[variable.key]
            places = values.positions(variable, levels)
            if (np.isnan(places) & ~np.isnan(values.data)).any():
                raise FormulaError(f"{variable.text} has a value that the survey lacks; start a new job")
            return np.nan_to_num(places, nan=-1).astype(np.int32)

        return self.once(("codes", variable.key, levels), compute)

    def has_rare_level(self, variable: Node) -> bool:
        """Return whether fewer patients than the site allows have some value of a variable."""
        data = self.values[variable.key].data
        is_known = ~np.isnan(data)
        counts = patients_by_value(data[is_known], patients_of(self.patients, is_known))
        return bool((counts < self.consent.min_cell).any())

    def once(self, name: Hashable, compute: Callable[[], _Cached]) -> _Cached:
        """Keep a result for later rounds. It must follow from the frame and ``name``, since a restart loses it."""
        if name not in self._cache:
            self._cache[name] = compute()
        return cast("_Cached", self._cache[name])


class FramedRows(Protocol):
    """``site.table`` in a study."""

    @property
    def frame(self) -> Frame:
        """The site's model frame."""


def model_frame(
    selection: Selection,
    columns: Mapping[str, Values],
    groups: Mapping[str, Values],
    *,
    client: int,
    consent: Consent,
    family: Callable[[str], Family],
) -> Frame:
    """Select the rows, given `Selection.read` and `Selection.grouping` by key; raise `FormulaError`."""
    formula = selection.formula
    values = {variable.key: evaluate(variable, columns) for variable in selection.variables}
    is_eligible = _subset(selection.parameters.subset, columns)
    is_used, missing, undefined, cells = is_eligible.copy(), [], [], {**groups, **columns}
    for node in selection.required:
        is_gap = np.isnan((values.get(node.key) or evaluate(node, cells)).data)
        if formula.start and formula.time and node.key == formula.time.key:
            is_gap |= values[formula.start.key].numbers(formula.start) >= values[node.key].numbers(node)
        lost = np.flatnonzero(is_gap & is_eligible)
        is_used[lost] = False
        missing.append(len(lost))
        undefined.append(len(lost) - int(np.any([np.isnan(cells[key].data[lost]) for key in node.columns], 0).sum()))
    rows = np.flatnonzero(is_used)
    values = values if is_used.all() else {key: each.of(rows) for key, each in values.items()}
    _check_values(selection, values)
    return Frame(
        selection=selection,
        rows=rows,
        values=values,
        clusters=_clusters(formula.cluster, groups, rows),
        offered=len(is_used),
        eligible=int(is_eligible.sum()),
        missing=tuple(missing),
        undefined=tuple(undefined),
        columns=columns,
        client=client,
        consent=consent,
        family=family,
    )


def _subset(condition: Node | None, columns: Mapping[str, Values]) -> Any:
    if condition is None:
        return np.ones(len(next(iter(columns.values())).data), dtype=bool)
    values = evaluate(condition, columns)
    if values.kind != "Logical" and not (values.is_worded and {*values.levels} <= {NO, YES}):
        raise FormulaError(f"the subset {condition.text} is no condition; compare it, as in age >= 18")
    return values.numbers(condition) == 1


def _check_values(selection: Selection, values: Mapping[str, Values]) -> None:
    formula = selection.formula
    for variable in formula.variables:
        own = values[variable.key]
        if own.kind != "Category" and np.isinf(own.numbers(variable)).any():
            remedy = "leave them out with a subset, or change the term, as in log(x + 1)"
            raise FormulaError(f"{variable.text} is infinite in some rows; {remedy}")
    for time in filter(None, (formula.start, formula.time)):
        if (values[time.key].numbers(time) < 0).any():
            raise FormulaError(f"the time {time.text} is negative in some rows; correct them, or use a subset")


def _clusters(cluster: Node | None, groups: Mapping[str, Values], rows: Any) -> Any:
    if cluster is None:
        return None
    codes = groups[name_key(cluster.name)].data[rows] if cluster.columns else np.zeros(len(rows))
    # Numbered by their first rows, so that the order of sums does not depend on how a file was saved.
    _, first, numbers = np.unique(codes, return_index=True, return_inverse=True)
    return np.argsort(np.argsort(first))[numbers]
