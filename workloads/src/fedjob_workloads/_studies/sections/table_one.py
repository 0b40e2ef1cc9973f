"""Choose the variables of Table 1, and put its figures together."""

import math
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula import functions
from fedjob_protocol._formula.terms import distinct, label
from fedjob_protocol._formula.tree import FormulaError, Node, column
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._schemas.study_result import Baseline, Characteristic, Group, Summary
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.rounds.plan import Section
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.table_one.differences import standardised_difference
from fedjob_workloads._studies.table_one.moments import Moments
from fedjob_workloads._studies.table_one.quantiles import Distribution, Quartiles
from fedjob_workloads._studies.table_one.samples import Samples

MOMENTS: Final = "moments"
QUARTILES: Final = "quartiles"
MAX_GROUPS: Final = 20
MAX_SUMMARIES: Final = 800
"""Variables times columns of the table. With more, the results of a wide model would not fit into a record."""


class TableOneSection(Section):
    """Describes the columns that the formula reads, and the factors and durations that it computes."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        has_quartiles = self.plan.is_done(MOMENTS) and self._distributions
        return {MOMENTS: self._moments, **({QUARTILES: Quartiles(self._distributions)} if has_quartiles else {})}

    @override
    def results(self) -> Mapping[str, Any]:
        counted = next((table for each, table in self._tables.items() if each.outcome), ())
        events = {group: int(row[1]) for group, row in enumerate(counted)}
        groups = [
            Group(level=level, rows=rows, events=events.get(at))
            for at, (level, rows) in enumerate(self._groups.items(), 1)
        ]
        told = [self._characteristic(each) for each, table in self._tables.items() if len(table) and not each.outcome]
        return {"baseline": Baseline(events=events.get(0), groups=tuple(groups), characteristics=tuple(told))}

    @override
    def warnings(self) -> Iterator[str]:
        if (by := self.plan.selection.by) and len(self._groups) < 2:
            yield f"by: {by.text} has fewer than two values in the analysed rows, so no groups are compared"

    @override
    def notes(self) -> Iterator[str]:
        rows = {each.variable: len(table) for each, table in self._tables.items() if not each.outcome}
        cause = "a site has too few rows in some cell (statistics.allowSmallGroups)"
        if rest := [node.text for node in self._described[self._room :]]:
            yield f"Table 1 has no room for {shortened(rest, 10)}"
        if lacking := [node.text for node in self._described[: self._room] if not rows.get(node)]:
            yield f"Table 1 lacks {shortened(lacking, 10)}, since {cause}"
        if whole := [node.text for node, count in rows.items() if count == 1 and self._groups]:
            yield f"Table 1 does not divide {shortened(whole, 10)} by group, since {cause}"
        if not self.plan.has_quantiles:
            yield "Table 1 has no medians, since a site does not tell them (statistics.allowQuantiles)"
        if rough := {
            samples.variable.text: 0 for (samples, _), (_, is_exact) in self._quartiles.items() if not is_exact
        }:
            yield f"the quartiles of {shortened([*rough], 10)} are approximate, since sites keep their extreme values"

    @cached_property
    def _groups(self) -> Mapping[str, int]:
        if (by := self.plan.selection.by) is None:
            return {}
        if by.key not in self.plan.level_rows or len(self.plan.level_rows[by.key]) > MAX_GROUPS:
            raise FormulaError(f"by: {by.text} has dates, or more than {MAX_GROUPS} values; name a column of groups")
        return self.plan.level_rows[by.key]

    @property
    def _room(self) -> int:
        return MAX_SUMMARIES // (1 + len(self._groups))

    @cached_property
    def _described(self) -> list[Node]:
        """In the order of the formula, with each computed variable after its columns."""
        plan, formula, nodes = self.plan, self.plan.formula, list[Node]()
        for variable in formula.variables:
            columns = [node for node in variable.walk() if node.kind == "Column"]
            is_computed = functions.source_column(variable) is None
            has_dates = any(node.key in plan.dates for node in columns)
            nodes += [] if is_computed and variable.is_call(*functions.FACTORS) else columns
            if is_computed and (
                variable.key in plan.factors or has_dates or variable in (formula.outcome, formula.time)
            ):
                nodes.append(variable)
        nodes += map(column, plan.parameters.describe)
        others = {node.key for node in (plan.selection.by, formula.start) if node} - {formula.outcome.key}
        return [node for node in distinct(nodes) if node.key not in others | plan.dates]

    @cached_property
    def _moments(self) -> Moments:
        plan, by, groups = self.plan, self.plan.selection.by, tuple(self._groups)
        shown = self._described[: self._room]
        known = [node for node in shown if node.key not in plan.factors or plan.level_rows.get(node.key)]
        variables = [Samples(node, tuple(plan.level_rows.get(node.key, ())), by, groups) for node in known]
        events = [Samples(plan.formula.outcome, (NO, YES), by, groups, plan.outcome)] if plan.outcome.events else []
        return Moments([*variables, *events])

    @cached_property
    def _tables(self) -> dict[Samples, Floats]:
        return dict(zip(self._moments.variables, self._moments.tables(self.plan.memory(MOMENTS)), strict=True))

    @cached_property
    def _measured(self) -> list[Samples]:
        flags = self.plan.memory(MOMENTS)["is_measured"]
        return [each for each, flag in zip(self._moments.variables, flags, strict=True) if flag]

    @cached_property
    def _distributions(self) -> list[Distribution]:
        return [
            Distribution(samples, group, int(rows), total / rows, math.sqrt(squares / rows))
            for samples in self._measured
            for group, (rows, total, squares) in enumerate(self._tables[samples].tolist())
            if rows and self.plan.has_quantiles
        ]

    @cached_property
    def _quartiles(self) -> dict[tuple[Samples, int], tuple[tuple[float, float, float], bool]]:
        if not self._distributions:
            return {}
        quartiles = Quartiles(self._distributions).quartiles(self.plan.memory(QUARTILES))
        return dict(zip((each[:2] for each in self._distributions), quartiles, strict=True))

    def _characteristic(self, samples: Samples) -> Characteristic:
        variable, formula = samples.variable, self.plan.formula
        overall, *groups = (self._summary(samples, group) for group in range(len(self._tables[samples])))
        is_input = any(variable.columns <= each.columns for term in formula.terms for each in term)
        is_time = formula.time is not None and variable.columns <= formula.time.columns and not is_input
        is_outcome = variable.columns <= formula.outcome.columns and not is_input
        answers = ("no", "yes") if variable.key in self.plan.worded else (NO, YES)
        return Characteristic(
            variable=label((variable,)),
            column=functions.source_column(variable),
            role="Time" if is_time else "Outcome" if is_outcome else "Baseline",
            levels=samples.levels or (answers if overall.counts else ()),
            overall=overall,
            groups=tuple(groups),
            standardised_difference=standardised_difference(groups),
        )

    def _summary(self, samples: Samples, group: int) -> Summary:
        size, cells = [self.plan.rows, *self._groups.values()][group], self._tables[samples][group].tolist()
        if samples.levels:
            return Summary(missing=size - sum(cells), counts=cells)
        rows, total, squares = cells
        if samples not in self._measured:
            return Summary(missing=size - rows, counts=(rows - total, total))
        return Summary(
            missing=size - rows,
            mean=total / rows if rows else None,
            standard_deviation=math.sqrt(squares / (rows - 1)) if rows > 1 else None,
            quartiles=self._quartiles.get((samples, group), (None,))[0],
        )
