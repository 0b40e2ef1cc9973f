"""The facts that decide what one model of a study sends from a site."""

from dataclasses import dataclass

from fedjob_protocol._policy.terms import Consents
from fedjob_protocol._schemas.study_selection import Selection


@dataclass(frozen=True, slots=True)
class StudyAtSite:
    """A model with its expanded formula, and what the site's policy allows."""

    selection: Selection
    consents: Consents

    @property
    def is_survival(self) -> bool:
        """True if the outcome is a time to an event."""
        return self.selection.formula.time is not None

    @property
    def tells_times(self) -> bool:
        """True if the site sends sums by time, exactly or on a grid."""
        return self.is_survival and bool(self.selection.parameters.time_grid or self.consents.event_times)
