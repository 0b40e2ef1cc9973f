"""The parts of a study. An analysis joins it by being listed here."""

from typing import Final

from fedjob_workloads._studies.rounds.plan import Section
from fedjob_workloads._studies.sections.flow import FlowSection
from fedjob_workloads._studies.sections.heterogeneity import HeterogeneitySection
from fedjob_workloads._studies.sections.regression import RegressionSection
from fedjob_workloads._studies.sections.survival import SurvivalSection
from fedjob_workloads._studies.sections.table_one import TableOneSection

SECTIONS: Final[tuple[type[Section], ...]] = (
    FlowSection,
    TableOneSection,
    RegressionSection,
    SurvivalSection,
    HeterogeneitySection,
)
