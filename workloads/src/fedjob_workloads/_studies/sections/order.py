"""List the sections of a study.

The algorithm Study creates each section in every round, so a new analysis joins by being listed here. The order is that
of the warnings and notes, and decides which computations wait if an upload is full.
"""

from typing import Final

from fedjob_workloads._studies.rounds.view import Section
from fedjob_workloads._studies.sections.competing import CompetingSection
from fedjob_workloads._studies.sections.effects import EffectsSection
from fedjob_workloads._studies.sections.flow import FlowSection
from fedjob_workloads._studies.sections.heterogeneity import HeterogeneitySection
from fedjob_workloads._studies.sections.periods import PeriodsSection
from fedjob_workloads._studies.sections.prediction import EquationSection, ValidationSection
from fedjob_workloads._studies.sections.propensity import PropensitySection
from fedjob_workloads._studies.sections.regression import RegressionSection
from fedjob_workloads._studies.sections.survival import SurvivalSection
from fedjob_workloads._studies.sections.survival_summary import SurvivalSummarySection
from fedjob_workloads._studies.sections.table_one import TableOneSection

SECTIONS: Final[tuple[type[Section], ...]] = (
    FlowSection,
    TableOneSection,
    PropensitySection,
    RegressionSection,
    SurvivalSection,
    SurvivalSummarySection,
    CompetingSection,
    PeriodsSection,
    EffectsSection,
    HeterogeneitySection,
    EquationSection,
    ValidationSection,
)
