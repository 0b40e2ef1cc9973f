"""The parts of a study. An analysis joins it by being listed here."""

from typing import Final

from fedjob_protocol._study.baseline.section import BaselineSection
from fedjob_protocol._study.flow import FlowSection
from fedjob_protocol._study.heterogeneity import HeterogeneitySection
from fedjob_protocol._study.plan import Section
from fedjob_protocol._study.regression import RegressionSection
from fedjob_protocol._study.survival.section import SurvivalSection

SECTIONS: Final[tuple[type[Section], ...]] = (
    FlowSection,
    BaselineSection,
    RegressionSection,
    SurvivalSection,
    HeterogeneitySection,
)
