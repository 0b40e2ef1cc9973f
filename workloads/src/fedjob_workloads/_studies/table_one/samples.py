"""Select a site's values of one variable in each group of Table 1, and decide whether it must withhold them.

The tasks of Table 1 read the frame only through `Samples`, so none can skip the check. A cell is small if it has
patients, but fewer than the site's ``minCell``. For a category, each level in each group is a cell: with ``minCell`` 5,
two smokers in one arm and nine in the other are told only as eleven overall. For numbers, the cells are a group's
patients, and those of them who differ from its most common value.

In a project, no site decides alone: all follow the clearance.
"""

from dataclasses import dataclass

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.patients import Array, differing_patients, patient_total, patients_by_value, patients_of
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._tables.formula.functions import Levels
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.schemas import withheld


@dataclass(frozen=True)
class Samples:
    """One variable of Table 1. Group 0 has all rows, and the following ones have those of each level of ``by``."""

    variable: Node
    levels: Levels
    """The levels of a category; empty for numbers."""
    by: Node | None
    """The column that defines the groups, such as the arm of a trial."""
    groups: Levels
    """The levels of ``by``."""
    outcome: Outcome | None = None
    """If set, the values are 1 for its events, and otherwise 0."""

    def values(self, frame: Frame, group: int) -> Floats:
        """Return a group's known numbers or positions of levels; raise `DisclosureError` if they are withheld."""
        overall, by_group = self.withholds(frame)
        is_withheld = overall if group == 0 else by_group
        if is_withheld:
            raise DisclosureError(
                f"Table 1 asks for {self.variable.text}, which this site has withheld; start a new job"
            )
        values, _ = self._known(frame, _code_of(group))
        return values

    def patients(self, frame: Frame, group: int) -> Array | None:
        """Return the patient of each of `values`; ``None`` if each row is another patient."""
        if frame.patients is None:
            return None
        _, patients = self._known(frame, _code_of(group))
        return patients

    def withholds(self, frame: Frame) -> tuple[bool, bool]:
        """Return whether the site has a small cell in all its rows, and in some group."""
        consent = frame.consent
        overall = consent.withholds(withheld.overall(self.variable))
        by_group = overall or consent.withholds(withheld.by_group(self.variable), withheld.GROUPS)
        if consent.clearance or consent.min_cell <= 1:  # the verdict is final, or the site allows small groups
            return overall, by_group
        is_small, has_small_group = frame.once(("withholds", self), lambda: self._find_small_cells(frame))
        return overall or is_small, by_group or has_small_group

    def _find_small_cells(self, frame: Frame) -> tuple[bool, bool]:
        is_category = bool(self.levels) and not self.outcome
        if is_category and frame.has_rare_level(self.variable):
            return True, True
        codes: list[int | None] = [None]  # all rows
        if self.by:
            # The rows in which `by` is missing, with the code -1, would follow by subtraction.
            codes += range(-1, len(self.groups))
        overall, *by_group = [self._has_small_cell(*self._known(frame, code), frame.consent.min_cell) for code in codes]
        return overall, overall or any(by_group)

    def _known(self, frame: Frame, code: int | None) -> tuple[Floats, Array | None]:
        """Return the values that are not missing and their patients, for one code of ``by`` or for all rows."""
        if self.outcome:
            values = self.outcome.values(frame)
        elif self.levels:
            codes = frame.codes(self.variable, self.levels)
            values = np.where(codes < 0, np.nan, codes)
        else:
            values = frame.numbers(self.variable)
        is_known = np.isfinite(values)
        if self.by and code is not None:
            is_known &= frame.codes(self.by, self.groups) == code
        return np.compress(is_known, values), patients_of(frame.patients, is_known)

    def _has_small_cell(self, values: Floats, patients: Array | None, min_cell: int) -> bool:
        is_shown_as_counts = bool(self.levels) or np.isin(values, (0, 1)).all()
        if is_shown_as_counts:
            cells = patients_by_value(values, patients)
        else:
            cells = np.array([patient_total(len(values), patients), differing_patients(values, patients)])
        return bool(((cells > 0) & (cells < min_cell)).any())


def _code_of(group: int) -> int | None:
    """Return a group's position among the levels of ``by``; ``None`` for the group of all rows."""
    return group - 1 if group else None
