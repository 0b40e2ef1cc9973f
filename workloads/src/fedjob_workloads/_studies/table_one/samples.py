"""A variable's values in the groups of Table 1, and whether a site may tell them apart."""

from dataclasses import dataclass

import numpy as np

from fedjob_protocol._formula.functions import Levels
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._tables.patients import (
    Array,
    differing_patients,
    patient_total,
    patients_by_value,
    patients_of,
)
from fedjob_protocol.algorithms import DisclosureError
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome


@dataclass(frozen=True)
class Samples:
    """Group 0 has all rows, and the following ones have those of each level of ``by``."""

    variable: Node
    levels: Levels
    """Empty for numbers."""
    by: Node | None
    groups: Levels
    outcome: Outcome | None = None
    """If set, the values are 1 for its events, and otherwise 0."""

    def values(self, frame: Frame, group: int) -> Floats:
        """Return the numbers or the positions of the levels, without gaps; raise `DisclosureError` if they are few."""
        if self.withholds(frame)[group > 0]:
            raise DisclosureError(
                f"Table 1 asks for {self.variable.text}, which this site has withheld; start a new job"
            )
        return self._known(frame, group - 1 if group else None)[0]

    def patients(self, frame: Frame, group: int) -> Array | None:
        """Return the patient of each of `values`."""
        return None if frame.patients is None else self._known(frame, group - 1 if group else None)[1]

    def withholds(self, frame: Frame) -> tuple[bool, bool]:
        """Return whether the site has a small cell in all its rows, and in some group."""

        def compute() -> tuple[bool, bool]:
            if self.levels and not self.outcome and frame.has_rare_level(self.variable):
                return True, True
            # The rows with a gap in `by` follow by subtraction.
            codes = (None, *(range(-1, len(self.groups)) if self.by else ()))
            flags = [self._has_small_cell(*self._known(frame, code), frame.consent.min_cell) for code in codes]
            return flags[0], any(flags)

        return frame.once(("withholds", self), compute) if frame.consent.min_cell > 1 else (False, False)

    def _known(self, frame: Frame, code: int | None) -> tuple[Floats, Array | None]:
        """Return the values without gaps, and their patients."""
        if self.outcome:
            values = self.outcome.values(frame)
        elif self.levels:
            values = np.where((codes := frame.codes(self.variable, self.levels)) < 0, np.nan, codes)
        else:
            values = frame.numbers(self.variable)
        is_known = np.isfinite(values)
        if self.by and code is not None:
            is_known &= frame.codes(self.by, self.groups) == code
        return np.compress(is_known, values), patients_of(frame.patients, is_known)

    def _has_small_cell(self, values: Floats, patients: Array | None, least: int) -> bool:
        if self.levels or np.isin(values, (0, 1)).all():
            cells = patients_by_value(values, patients)
        else:
            cells = np.array([patient_total(len(values), patients), differing_patients(values, patients)])
        return bool(((cells > 0) & (cells < least)).any())
