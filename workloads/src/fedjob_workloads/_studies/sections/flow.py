"""The section of a study's results that tells how many rows reached the model, and why the others did not.

All figures come from the census in round 1, as ``view.counts``, so this section asks for no further sums. It ends the
study if no row is left or its meaning is not settled, and warns of excluded rows.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from typing_extensions import override

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._records.site_names import site_level
from fedjob_protocol._tables.summary import MIN_CELL
from fedjob_workloads._studies.design.model_matrix import Factor
from fedjob_workloads._studies.rounds.census import withheld_gaps, withholds_eligible
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.schemas.outcomes import MANY_GAPS
from fedjob_workloads._studies.schemas.result import Flow
from fedjob_workloads._studies.sections.refusals import check_settled, unknown_words
from fedjob_workloads._studies.survival.warnings import survival_warnings
from fedjob_workloads._tables.formula.sites import names_sites
from fedjob_workloads._tables.formula.terms import label
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.survey.warnings import SOME_SITE

MIN_COMPLETE_SHARE: Final = 0.5
"""The share of the eligible rows that must be complete, or there is a warning."""


class FlowSection(Section):
    """The flow of rows, the kind of model, and the coding of the outcome."""

    @override
    def tasks(self) -> Mapping[str, Task]:
        if not self.flow.eligible:
            # A misspelt word, as in arm == "plcebo", is the likely cause and the more helpful message.
            raise FormulaError(next(unknown_words(self.view), f"no row of any site is in the subset; {self._remedy}"))
        if not self.view.rows and not self.flow.missing:  # a project has withheld the cause
            raise FormulaError("no complete row is in the subset; use fewer columns, or a wider subset")
        if not self.view.rows:
            variable = self._most_missing
            raise FormulaError(
                f"no row is complete; most missing values are in {variable}, so leave that out or correct it"
            )
        check_settled(self.view)
        return {}

    @property
    def _remedy(self) -> str:
        """The advice for an empty subset. That of a further model may have been joined to the main one's by ``&``."""
        parameters = self.view.parameters
        if not parameters.has_table_one and parameters.subset and parameters.subset.is_call("&"):
            return 'correct it, or for rows outside the main subset add "without": "subset" to this model'
        return "correct it"

    @override
    def results(self) -> Mapping[str, Any]:
        outcome = self.view.outcome
        worded = [label((node,)) for node in self.view.selection.variables if node.key in self.view.worded]
        return {
            "flow": self.flow,
            "worded": None if self.view.parameters.has_table_one else worded or None,
            "model": outcome.model,
            "outcome": Factor(outcome.variable).part,
            "events": outcome.events,
            "other_levels": [level for level in outcome.levels if level not in outcome.events],
        }

    @override
    def warnings(self) -> Iterator[str]:
        view = self.view
        flow = self.flow
        yield from unknown_words(view)
        yield from survival_warnings(view)
        if not self._selects_sites:
            yield from self._empty_sites("check the codes, units and missing values there")
        if view.counts["partial"]:
            yield "a site offers only a part of its file (heldOut or maxTrainSamples); the flow of rows lacks the rest"
        if missing_outcomes := self._missing_outcomes():
            yield missing_outcomes
        elif flow.analysed < MIN_COMPLETE_SHARE * flow.eligible and not flow.joins_exclusions:
            above_all = "" if flow.uncounted else f", above all in {self._most_missing}"
            yield f"most rows are left out because of missing values{above_all}; the rest may not be typical"
        yield from self._unexpected_exclusions()

    @override
    def notes(self) -> Iterator[str]:
        flow = self.flow
        if self._selects_sites:
            yield from self._empty_sites("it selects sites by name")
        if flow.joins_exclusions:
            yield f"rows outside the subset and rows with missing values are counted together, since {withheld.CAUSE}"
        elif flow.uncounted:
            yield f"the missing values in {shortened(flow.uncounted, 10)} are not counted, since {withheld.CAUSE}"

    @property
    def _selects_sites(self) -> bool:
        subset = self.view.parameters.subset
        return subset is not None and names_sites(subset)

    def _empty_sites(self, comment: str) -> Iterator[str]:
        view = self.view
        without_rows = [site_level(int(client)) for client in view.counts["clients"] if client not in view.sites]
        if view.site_count < len(view.counts["clients"]):
            names = SOME_SITE if view.clearance else shortened(without_rows, 5)
            yield f"{names}: no complete row is in the subset; {comment}"

    def _missing_outcomes(self) -> str | None:
        """Return the warning of many rows without an outcome."""
        formula = self.view.formula
        for node in filter(None, (formula.outcome, formula.time)):
            if self.view.gaps.get(node.key, 0) > max(2 * MIN_CELL, MANY_GAPS * self.flow.eligible):
                problem = f"{node.text} is missing in more than {MANY_GAPS:.0%} of the rows"
                return f"{problem}, which are left out; the rest may not be typical"
        return None

    def _unexpected_exclusions(self) -> Iterator[str]:
        """Warn of rows that are left out although the model's columns have values in them."""
        view = self.view
        used = {node.key for node in (*view.selection.modelled, view.formula.cluster) if node}
        missing_counts, undefined_counts = view.counts["gaps"]  # log(-1) is undefined, and counts as missing too
        for node, missing, undefined in zip(view.selection.required, missing_counts, undefined_counts, strict=True):
            if undefined:
                yield f"{node.text} is undefined for some values, so their rows are left out, as in R; check its range"
            elif missing and node.key not in used:
                remedy = "to keep them, list the column in data.parameters.ignore instead"
                yield f"{node.text} is subtracted, but rows with a missing value in it are left out, as in R; {remedy}"

    @property
    def flow(self) -> Flow:
        """The numbers of rows, also of a model that has none left."""
        offered, eligible, analysed = map(int, self.view.counts["rows"])
        missing_counts, _ = self.view.counts["gaps"]
        missing_rows = zip(self.view.selection.required, missing_counts, strict=True)
        missing = {label((node,)): int(rows) for node, rows in missing_rows if rows}
        view = self.view
        return Flow(
            offered=offered,
            eligible=eligible,
            analysed=analysed,
            missing=missing,
            joins_exclusions=withholds_eligible(view.selection, view.clearance),
            uncounted=tuple(label((node,)) for node in withheld_gaps(view.selection, view.clearance)) or None,
            sites=view.site_count if view.clearance or "by_client" in view.counts else None,
        )

    @property
    def _most_missing(self) -> str:
        """The name of the variable that is missing in the most rows."""
        missing = self.flow.missing
        return max(missing, key=lambda name: missing[name])
