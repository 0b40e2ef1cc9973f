"""Count a site's missing outcomes by arm, and flag its causes, for `fedjob_workloads._studies.inputs.outcomes`.

A *cause* is the event, the competing event, or neither. Of the offered rows, those in the subset are compared. Every
count is of patients, and is rounded down to a multiple of ``minCell``, so a small group looks like none. The flags
follow from such counts alone.

In a project, only flags leave. They are about unchanged columns in the whole cohort, so no subset or threshold moves
them.
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.patients import count_patients
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.inputs import outcome_rules as rules
from fedjob_workloads._studies.inputs.outcome_rules import Tally
from fedjob_workloads._studies.schemas.outcomes import Arm, AskedOutcome, AskedOutcomes, OutcomeCounts
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.site.surveyed_rows import in_any, may_blind
from fedjob_workloads._tables.formula.functions import is_logical, source_column
from fedjob_workloads._tables.formula.tree import column as column_node
from fedjob_workloads._tables.reading.options import FileFormat


def outcome_counts(
    frames: Mapping[str, Frame], question: AskedOutcomes, min_cell: int, settings: FileFormat, *, is_partition: bool
) -> OutcomeCounts:
    """Answer for the models that the site has. The parts of one file differ by design, so they are not compared."""
    is_in_project = frames[MAIN].consent.clearance is not None
    entries: dict[str, int] = {}
    blinded: list[str] = []
    for position, outcome in enumerate(question.outcomes):
        frame = frames.get(outcome.model)
        if frame is None:
            continue
        counter = _Counter(frame, min_cell)
        tallies = [counter.gaps_in(arm) for arm in outcome.arms]
        names = rules.count_names(position, outcome)
        if not is_in_project:
            entries |= dict(zip(names, (count for tally in tallies for count in tally), strict=True))
        if may_blind(frames.values()) and not len(frame):
            blinded += names
        if not is_partition:
            flags = [*counter.flags(outcome, tallies), *counter.value_flags(outcome.values)]
            if any(settings.rule_of(key).checked for key in frame.selection.formula.outcome.columns):
                flags = [flag for flag in flags if "/lacks/" not in flag and "/instead/" not in flag]
            entries |= {f"{position}/{flag}": 1 for flag in flags}
    return OutcomeCounts(
        entries={name: count for name, count in entries.items() if count},
        analysed=1 if is_in_project else int(in_any(frames.values()).sum()),
        blinded=tuple(blinded),
    )


class _Counter:
    """Counts the patients of one model. Its arrays have an entry for each offered row."""

    def __init__(self, frame: Frame, min_cell: int) -> None:
        self._frame = frame
        self._selection = frame.selection
        self._min_cell = min_cell
        self._is_in_project = frame.consent.clearance is not None
        self._is_compared = frame.is_eligible | self._is_in_project  # a project compares the whole cohort

    def gaps_in(self, arm: Arm) -> Tally:
        """Count the patients of an arm, and those with a gap. A variable that cannot be the treatment has none."""
        variable = next((node for node in rules.arm_variables(self._selection) if node.key == arm.variable), None)
        if variable is None or (self._is_in_project and source_column(variable) is None):
            return Tally(0, 0, 0)
        values = evaluate(variable, self._frame.columns)
        if values.kind == "Number" and arm.level in ("0", "1", "2"):
            return self._tally(self._has_gap, among=values.data == int(arm.level))
        is_measured = values.kind == "Number" and variable != self._selection.by
        if is_measured or values.kind == "Date":
            return Tally(0, 0, 0)
        return self._tally(self._has_gap, among=values.positions(variable, [arm.level]) == 0)

    def flags(self, outcome: AskedOutcome, arms: list[Tally]) -> Iterator[str]:
        """Yield the findings about this site alone, given the gaps of its arms."""
        yield from (f"{position}/uneven" for position in rules.uneven_arms(outcome, arms))
        is_wider_than_subset = self._is_in_project and self._selection.parameters.subset  # others may need no outcome
        if not is_wider_than_subset and rules.has_many_gaps(self._tally(self._has_gap, among=self._is_compared)):
            yield "missing"
        if self._is_in_project and source_column(self._selection.formula.outcome) is None:
            return
        for cause, rows in self._causes.items():
            tally = self._tally(rows, among=~self._has_gap)
            yield from (f"{cause}/{flag}" for flag in rules.cause_flags(tally, self._min_cell))

    def value_flags(self, values: Sequence[str]) -> Iterator[str]:
        """Yield the flags of the outcome's values. They follow from the set of common ones, which the survey has."""
        frame = self._frame
        keys = self._selection.formula.outcome.columns
        if not values or [frame.columns[key].kind for key in keys] != ["Category"] or not self._causes:
            return  # the survey has no common values of numbers
        (key,) = keys
        places = frame.columns[key].positions(column_node(key), values)
        is_surveyed = np.isin(np.arange(frame.offered), frame.rows) | self._is_in_project
        common = [at for at in range(len(values)) if self._tally(places == at, among=is_surveyed).having]
        by_cause = {cause: [at for at in common if rows[places == at].any()] for cause, rows in self._causes.items()}
        for cause in rules.CAUSES[:2]:
            yield from (f"{cause}/{'beside' if by_cause[cause] else 'instead'}/{at}" for at in by_cause["neither"])

    @cached_property
    def _has_gap(self) -> Array:
        """Flag the rows without an outcome or a time. Round 1 warns of those that are undefined, as log(-1) is."""
        formula = self._selection.formula
        columns = self._frame.columns
        flags = np.zeros(self._frame.offered, dtype=bool)
        for node in filter(None, (formula.outcome, formula.time)):
            # One column could choose the rows in which another counts.
            if self._is_in_project and len(node.columns) > 1:
                continue
            lacks_a_cell = np.any([np.isnan(columns[key].data) for key in node.columns], axis=0)
            flags |= lacks_a_cell & np.isnan(evaluate(node, columns).data)
        return flags

    @cached_property
    def _causes(self) -> dict[str, Array]:
        """The rows of each cause, if the study says which values are the event."""
        study = self._selection.parameters
        outcome = self._selection.formula.outcome
        values = evaluate(outcome, self._frame.columns)
        is_constant = len(np.unique(values.data[self._frame.rows])) < 2
        if is_constant and source_column(outcome) and not self._is_in_project:  # the survey refuses that
            return {}
        if study.positive and values.kind != "Date":
            has_event = ~np.isnan(values.positions(outcome, study.positive))
        elif is_logical(outcome):
            has_event = values.data == 1
        else:
            return {}
        competes = ~np.isnan(values.positions(outcome, study.competing))
        return dict(zip(rules.CAUSES, (has_event, competes, ~has_event & ~competes), strict=True))

    def _tally(self, having: Array, among: Array) -> Tally:
        among = among & self._is_compared
        step = self._min_cell
        patients = count_patients(among, self._frame.offered_patients) // step * step
        with_it = count_patients(among & having, self._frame.offered_patients) // step * step
        return Tally(patients, with_it, slack=step // 2 if patients else 0)
