"""Find the *arms* of the treatment that ``effect`` names and its subgroups, and give all rows of a site one arm.

A factor's arms are its levels. For a number, one round of sums tells whether it is coded 0/1 or 1/2. If not, it is
*measured*, and two round values around its mean are compared, such as the ages 50 and 60. Adding 1 to each patient's
own value would be no alternative: the sums would then count the patients just below each threshold of the formula.

A *modifier* is a variable that interacts with the treatment.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_protocol._tables.keys import is_number, value_key
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.rounds.task import Memory, Task
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._studies.schemas.effects import containing, follows_from
from fedjob_workloads._tables.formula.functions import Levels, source_column
from fedjob_workloads._tables.formula.terms import Term
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node

TREATMENT: Final = "arms"
MAX_ARMS: Final = 20
MAX_CELLS: Final = 120
"""Arms times subgroups. Each takes about 400 bytes of the results."""
_CODINGS: Final = ((0, 1), (1, 2))


@dataclass(frozen=True)
class Treatment(Task):
    """The task that sums `numbers` and their squares. The arms and subgroups are known once it `is_ready`."""

    view: View
    named: Node
    """The column that ``effect`` names, which may be derived."""

    @override
    def ask(self, memory: Memory) -> Mapping[str, StudySum]:
        about = "the sum of the treatment and of each number that interacts with it, and of their squares"
        return {"moments": sent.effect.sum((len(self.numbers), 2), about=about)}

    @override
    def contribute(self, memory: Memory, frame: Frame) -> Mapping[str, Any]:
        return {"moments": [[x.sum(), (x * x).sum()] for x in map(frame.numbers, self.numbers)]}

    @property
    def is_ready(self) -> bool:
        """True if no sum is missing."""
        return not self.numbers or self.view.is_done(TREATMENT)

    @cached_property
    def changing(self) -> list[Node]:
        """The variables of the formula that change with the treatment."""
        return containing(self.named, self.view.formula.variables)

    @cached_property
    def variable(self) -> Node:
        """The variable that is set. If the formula has only a factor of the column, that gives arms and reference."""
        if len(self.changing) == 1:
            (only,) = self.changing
            if only.key in self.view.factors and follows_from(only, self.named):
                return only
        return self.named

    @property
    def is_stratum(self) -> bool:
        """True if each arm has its own baseline hazard, so that no ratio of hazards compares them."""
        return bool(containing(self.named, self.view.formula.strata))

    @cached_property
    def terms(self) -> list[Term]:
        """The terms that change with the treatment."""
        return [term for term in self.view.formula.terms if containing(self.named, term)]

    @cached_property
    def modifiers(self) -> list[Node]:
        """The other variables of these terms."""
        variables = {variable.key: variable for term in self.terms for variable in term}
        return [variable for variable in variables.values() if not containing(self.named, [variable])]

    @cached_property
    def numbers(self) -> list[Node]:
        """The treatment and the modifiers that may have either two codes or measurements."""
        known = {*self.view.level_rows, *self.view.factors, *self.view.dates, SITE}
        return [node for node in (self.variable, *self.modifiers) if node.key not in known and not node.is_call("ns")]

    def sizes(self, variable: Node) -> Mapping[str, int]:
        """Return the rows of each level of the treatment or a modifier; none for a measurement or the site."""
        if variable not in self.numbers:
            return self.view.level_rows.get(variable.key, {})
        total, squares = self._moments(variable)
        rows = self.view.rows
        for low, high in _CODINGS:
            # This is the sum of (x - low) (x - high), to which any other whole number would add.
            if squares - (low + high) * total + low * high * rows == 0 and not total % 1:
                sizes = {str(low): high * rows - int(total), str(high): int(total) - low * rows}
                return {level: size for level, size in sizes.items() if size}
        return {}

    @property
    def is_measured(self) -> bool:
        """True if the treatment is a number that is coded neither by 0 and 1 nor by 1 and 2."""
        return self.variable in self.numbers and not self.sizes(self.variable)

    @cached_property
    def arms(self) -> Levels:
        """The values that are compared, with the reference first."""
        if self.is_measured:
            return self._round_values()
        for variable in self.changing:  # relevel() may have moved the reference
            if variable.is_call("relevel") and source_column(variable) and source_column(self.variable):
                return self.view.levels(variable)
        return tuple(self.sizes(self.variable))

    @property
    def obstacle(self) -> str | None:
        """The reason why the arms cannot be compared, if there is one."""
        name = self.named.text
        if not self.changing or self.variable.key in self.view.dates:
            return f"{name} is no number or category in the model; name one that is, or a derived column"
        if not 2 <= len(self.arms) <= MAX_ARMS:
            return f"{name} needs 2 to {MAX_ARMS} values in the analysed rows; check the subset, or join some levels"
        return None

    @cached_property
    def subgroups(self) -> list[tuple[Node, str]]:
        """Each level of each modifier that has levels, and for which the results have room."""
        subgroups: list[tuple[Node, str]] = []
        for modifier in () if self.is_stratum else self.modifiers:
            levels = self.sizes(modifier)
            if (len(subgroups) + len(levels)) * len(self.arms) <= MAX_CELLS:
                subgroups += [(modifier, level) for level in levels]
        return subgroups

    def members(self, frame: Frame, rows: slice) -> Any:
        """Flag some rows as ``(1 + subgroups, rows)``: all of them, and then those of each subgroup."""
        flags = [np.ones(len(frame.rows[rows]), dtype=bool)]
        for modifier, level in self.subgroups:
            levels = tuple(self.sizes(modifier))
            flags.append(frame.codes(modifier, levels)[rows] == levels.index(level))
        return np.stack(flags)

    def assigned(self, frame: Frame, arm: str) -> Frame:
        """Return the frame as if all rows had one arm; raise `FormulaError` if a variable is then undefined."""
        fixed = {self.variable.key: self._constant(frame, arm)}
        values = dict(frame.values)
        for variable in self.changing:
            columns = {key: frame.columns[key].of(frame.rows) for key in variable.columns}
            values[variable.key] = evaluate(variable, columns, fixed)
            if not np.isfinite(values[variable.key].data).all():
                raise FormulaError(f"{variable.text} is undefined under some arm")
        return replace(frame, values=values)

    def _constant(self, frame: Frame, arm: str) -> Values:
        own = frame.values[self.variable.key]
        keys = tuple(map(value_key, self.arms))
        if own.kind != "Category" and all(map(is_number, keys)):
            return replace(own, data=np.full(len(frame), float(value_key(arm))))
        return Values(np.full(len(frame), float(self.arms.index(arm))), "Category", keys, own.is_worded)

    def _moments(self, variable: Node) -> list[float]:
        return list(self.view.memory(TREATMENT)["moments"][self.numbers.index(variable)].tolist())

    def _round_values(self) -> Levels:
        """Return the multiples below and above the mean of the power of ten that is nearest to the deviation."""
        total, squares = self._moments(self.variable)
        mean = total / self.view.rows
        variance = squares / self.view.rows - mean**2
        if variance <= 1e-14 * mean**2:  # only rounding errors
            return ()
        step = 10.0 ** round(math.log10(variance) / 2)
        low = math.floor(mean / step) * step
        high = low + step
        is_transformed = any(variable.key != self.variable.key for variable in self.changing)
        if low == 0 and is_transformed:  # 0 has no logarithm
            low = step / 10
        return value_key(float(f"{low:.12g}")), value_key(float(f"{high:.12g}"))
