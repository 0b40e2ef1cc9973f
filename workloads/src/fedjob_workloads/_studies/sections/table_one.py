"""The section of a study's results with Table 1, which describes the analysed rows overall and by group.

It chooses the variables, and runs two tasks: the moments give counts, means and standard deviations, and then the
quartiles are searched. A `Samples` stands for one variable in all groups. Group 0 has all rows, and the others are the
levels of the parameter ``by``. A variable is *measured* if it has other numbers than 0 and 1. If a site has too few
patients in some cell, a variable is shown only overall or not at all, and a note says so.
"""

import math
from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, Final, Literal

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.result import Characteristic, Group, Summary, TableOne
from fedjob_workloads._studies.table_one.differences import standardised_difference
from fedjob_workloads._studies.table_one.moments import Moments
from fedjob_workloads._studies.table_one.quantiles import Distribution, Quartiles
from fedjob_workloads._studies.table_one.samples import Samples
from fedjob_workloads._tables.formula import functions
from fedjob_workloads._tables.formula.derived import visible_columns
from fedjob_workloads._tables.formula.terms import distinct, label
from fedjob_workloads._tables.formula.tree import FormulaError, Node
from fedjob_workloads._tables.schemas import withheld

MOMENTS: Final = "moments"
QUARTILES: Final = "quartiles"
MAX_GROUPS: Final = 20
MAX_SUMMARIES: Final = 800
"""Variables times columns of the table. With more, the results of a wide model would not fit into a record."""


class TableOneSection(Section):
    """Describes the columns that the formula reads, and the factors and durations that it computes."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self._moments.variables:  # a further model of a plan, whose outcome has no events
            return {}
        tasks: dict[str, Task] = {MOMENTS: self._moments}
        if self.view.is_done(MOMENTS) and self._distributions:
            tasks[QUARTILES] = Quartiles(self._distributions)
        return tasks

    @override
    def results(self) -> Mapping[str, Any]:
        events: dict[int, int] = {}
        characteristics = []
        for samples, table in self._tables.items():
            if samples.outcome:  # its two levels are "no event" and "event"
                events = {group: int(with_event) for group, (_, with_event) in enumerate(table)}
            elif len(table):  # the table of a withheld variable is empty
                characteristics.append(self._characteristic(samples))
        groups = tuple(
            Group(level=level, rows=rows, events=events.get(group))
            for group, (level, rows) in enumerate(self._groups.items(), 1)
        )
        return {"baseline": TableOne(events=events.get(0), groups=groups, characteristics=tuple(characteristics))}

    @override
    def warnings(self) -> Iterator[str]:
        by = self.view.selection.by
        if by and len(self._groups) < 2 and not self.view.lacks_groups:
            yield f"by: {by.text} has fewer than two values in the analysed rows, so no groups are compared"

    @override
    def notes(self) -> Iterator[str]:
        cause = withheld.cause(self.view.clearance)
        by = self.view.selection.by
        if by and self.view.lacks_groups:
            yield f"the groups of {by.text} are neither counted nor compared, since {cause}; join the small ones"
        if not self.view.parameters.has_table_one:
            if self._groups and any(len(table) == 1 for table in self._tables.values()):
                yield f"the events are not divided by group, since {cause}"
            return
        shown_groups = {samples.variable: len(table) for samples, table in self._tables.items() if not samples.outcome}
        surplus = [node.text for node in self._described[self._max_variables :]]
        lacking = [node.text for node in self._described[: self._max_variables] if not shown_groups.get(node)]
        undivided = [node.text for node, count in shown_groups.items() if count == 1]
        approximate = [samples.variable.text for (samples, _), (_, is_exact) in self._quartiles.items() if not is_exact]

        if surplus:
            yield f"Table 1 has no room for {shortened(surplus, 10)}"
        if lacking:
            yield f"Table 1 lacks {shortened(lacking, 10)}, since {cause}"
        if undivided and self._groups:
            yield f"Table 1 does not divide {shortened(undivided, 10)} by group, since {cause}"
        if not self.view.has_quantiles:
            yield "Table 1 has no medians, since a site does not tell them (statistics.allowQuantiles)"
        elif any(not self._has_quartiles(*cell) for cell in self._measured_cells):
            yield (
                "a project gives medians only for the columns of its whole and unchanged sample, not by group, "
                "and only if every site has enough values"
            )
        if approximate:
            names = shortened(list(dict.fromkeys(approximate)), 10)
            yield f"the quartiles of {names} are approximate, since sites keep their extreme values"

    @cached_property
    def _groups(self) -> Mapping[str, int]:
        """The number of rows with each level of ``by``."""
        by = self.view.selection.by
        if by is None or self.view.lacks_groups:
            return {}
        if by.key not in self.view.level_rows or len(self.view.level_rows[by.key]) > MAX_GROUPS:
            raise FormulaError(f"by: {by.text} has dates, or more than {MAX_GROUPS} values; name a column of groups")
        return self.view.level_rows[by.key]

    @property
    def _max_variables(self) -> int:
        return MAX_SUMMARIES // (1 + len(self._groups))

    @cached_property
    def _described(self) -> list[Node]:
        """The variables of the table: those of the formula in its order, then those of the parameter ``describe``."""
        view = self.view
        if not view.parameters.has_table_one:  # a further model of a plan has only its rows and events by group
            return []
        nodes = [node for variable in view.selection.modelled for node in self._shown_for(variable)]
        nodes += view.selection.described
        # Leave out the column of the groups, the time of entry and all dates. The outcome stays even if it is `by`.
        hidden = {node.key for node in (view.selection.by, view.formula.start) if node}
        hidden.discard(view.formula.outcome.key)
        hidden |= view.dates
        by = view.selection.by
        if by and by.alias and by.alias != view.formula.outcome.alias:  # its codes have another key than its groups
            hidden.add(view.parameters.variable(by.alias).key)
        return [node for node in distinct(nodes) if node.key not in hidden]

    def _shown_for(self, variable: Node) -> Iterator[Node]:
        """Yield the columns of a variable, and then itself if it says more: ``cut(age, …)``, but not ``log(age)``."""
        view = self.view
        if variable.alias:  # like a column of the file
            yield variable
            return
        columns = visible_columns(variable)
        is_computed = functions.source_column(variable) is None
        is_relabelled = is_computed and variable.is_call(*functions.FACTORS)
        if not is_relabelled:
            yield from columns
        has_dates = any(node.key in view.dates for node in columns)
        is_response = variable in (view.formula.outcome, view.formula.time)
        says_more = variable.key in view.factors or has_dates or is_response
        if is_computed and says_more:
            yield variable

    @cached_property
    def _moments(self) -> Moments:
        view = self.view
        by = None if view.lacks_groups else view.selection.by
        groups = tuple(self._groups)
        variables = []
        for node in self._described[: self._max_variables]:
            levels = tuple(view.level_rows.get(node.key, ()))
            if levels or node.key not in view.factors:  # the sites may have withheld all levels of a factor
                variables.append(Samples(node, levels, by, groups))
        if view.outcome.events:
            variables.append(Samples(view.formula.outcome, (NO, YES), by, groups, outcome=view.outcome))
        return Moments(variables, checks_tails=self._is_whole_sample and view.has_quantiles)

    @property
    def _is_whole_sample(self) -> bool:
        """True if the study analyses all rows of a project, as they were first frozen."""
        offered, _eligible, analysed = self.view.counts["rows"]
        clearance = self.view.clearance
        return bool(clearance and not clearance.has_changed_cohort and analysed == offered)

    @property
    def _measured_cells(self) -> list[tuple[Samples, int]]:
        """Each measured variable with each group in which it is shown."""
        return [(samples, group) for samples in self._measured for group in range(len(self._tables[samples]))]

    def _has_quartiles(self, samples: Samples, group: int) -> bool:
        if not self.view.clearance:
            return True
        if group or not self._moments.checks_tails:
            return False
        return not self.view.memory(MOMENTS)["short"][self._moments.variables.index(samples)]

    @cached_property
    def _tables(self) -> dict[Samples, Floats]:
        """For each variable a row per group: the counts of its levels, or count, sum and squared deviations."""
        if not self._moments.variables:
            return {}
        return dict(zip(self._moments.variables, self._moments.tables(self.view.memory(MOMENTS)), strict=True))

    @cached_property
    def _measured(self) -> list[Samples]:
        flags = self.view.memory(MOMENTS).get("is_measured", ())
        return [samples for samples, flag in zip(self._moments.variables, flags, strict=True) if flag]

    @cached_property
    def _distributions(self) -> list[Distribution]:
        """The variables and groups whose quartiles are searched."""
        if not self.view.has_quantiles:
            return []
        distributions = []
        for samples in self._measured:
            for group, (rows, total, squares) in enumerate(self._tables[samples].tolist()):
                if rows and self._has_quartiles(samples, group):
                    mean = total / rows
                    deviation = math.sqrt(squares / rows)
                    distributions.append(Distribution(samples, group, int(rows), mean, deviation))
        return distributions

    @cached_property
    def _quartiles(self) -> dict[tuple[Samples, int], tuple[tuple[float, float, float], bool]]:
        """By variable and group: the three quartiles, and whether they are exact."""
        if not self._distributions:
            return {}
        keys = [(distribution.samples, distribution.group) for distribution in self._distributions]
        quartiles = Quartiles(self._distributions).quartiles(self.view.memory(QUARTILES))
        return dict(zip(keys, quartiles, strict=True))

    def _characteristic(self, samples: Samples) -> Characteristic:
        variable = samples.variable
        overall, *groups = (self._summary(samples, group) for group in range(len(self._tables[samples])))
        levels = samples.levels
        if not levels and overall.counts:  # a number with only 0 and 1
            levels = ("no", "yes") if variable.key in self.view.worded else (NO, YES)
        return Characteristic(
            variable=label((variable,)),
            column=functions.source_column(variable),
            role=self._role(variable),
            levels=levels,
            overall=overall,
            groups=tuple(groups),
            standardised_difference=standardised_difference(groups),
        )

    def _role(self, variable: Node) -> Literal["Baseline", "Outcome", "Time"]:
        formula = self.view.formula
        if variable.alias and variable.key == formula.outcome.key:  # it may read the same columns as the time
            return "Outcome"
        if any(variable.columns <= covariate.columns for covariate in formula.in_terms):
            return "Baseline"
        if formula.time is not None and variable.columns <= formula.time.columns:
            return "Time"
        if variable.columns <= formula.outcome.columns:
            return "Outcome"
        return "Baseline"

    def _summary(self, samples: Samples, group: int) -> Summary:
        group_sizes = [self.view.rows, *self._groups.values()]
        size = group_sizes[group]
        cells = self._tables[samples][group].tolist()
        if samples.levels:
            return Summary(missing=size - sum(cells), counts=cells)
        rows, total, squares = cells
        if samples not in self._measured:  # it has only 0 and 1, so its sum counts the ones
            return Summary(missing=size - rows, counts=(rows - total, total))
        quartiles, _is_exact = self._quartiles.get((samples, group), (None, False))
        return Summary(
            missing=size - rows,
            mean=total / rows if rows else None,
            standard_deviation=math.sqrt(squares / (rows - 1)) if rows > 1 else None,
            quartiles=quartiles,
        )
