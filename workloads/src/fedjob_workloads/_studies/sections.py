"""The parts of a study. An analysis joins it by being listed here."""

from typing import Final

from fedjob_workloads._studies.design.flow import FlowSection
from fedjob_workloads._studies.plan import Section
from fedjob_workloads._studies.regression.heterogeneity import HeterogeneitySection
from fedjob_workloads._studies.regression.section import RegressionSection
from fedjob_workloads._studies.survival.section import SurvivalSection
from fedjob_workloads._studies.table_one.section import BaselineSection

SECTIONS: Final[tuple[type[Section], ...]] = (
    FlowSection,
    BaselineSection,
    RegressionSection,
    SurvivalSection,
    HeterogeneitySection,
)
