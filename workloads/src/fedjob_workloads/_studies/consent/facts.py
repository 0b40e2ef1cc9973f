"""The facts that decide what one model of a study sends from a site."""

from dataclasses import dataclass

from fedjob_protocol._policy.terms import Consents
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.schemas.settings import StudySettings
from fedjob_workloads._tables.formula.tree import FormulaError


@dataclass(frozen=True, slots=True)
class StudyAtSite:
    """A model with its expanded formula, and what the site's policy allows."""

    selection: Selection
    consents: Consents
    is_screened: bool
    """True in a project whose sites judge an analysis together."""

    @property
    def settings(self) -> StudySettings:
        """The model's resolved settings."""
        return self.selection.parameters

    @property
    def is_survival(self) -> bool:
        """True if the outcome is a time to an event."""
        return self.selection.formula.time is not None


def facts_of_models(study: StudyParameters, consents: Consents, *, is_screened: bool) -> dict[str, StudyAtSite]:
    """Return the facts of each model of a plan, by its name. They depend on no table."""
    return {name: StudyAtSite(_at_any_site(model), consents, is_screened) for name, model in study.plan.items()}


def _at_any_site(study: StudyParameters) -> Selection:
    """Expand a formula without a table. The dot stands for one column, or ``.:log(crp)`` would lose its term."""
    try:
        return study.selection(["any_other_column"])
    except FormulaError:  # a site that has such a column refuses the study
        return study.selection()
