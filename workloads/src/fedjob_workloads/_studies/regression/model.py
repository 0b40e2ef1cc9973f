"""The interface of a kind of regression in a study, such as the logistic, the ordinal or Cox's.

A study fits its outcome several times: to all terms, to each alone, and so on. It asks its `Model` for an *estimator*
for each *design*, a list of columns. An estimator is a *task*, a computation that takes one step in each round. A new
kind of regression needs only the abstract methods.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import ClassVar

from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.model_matrix import Design
from fedjob_workloads._studies.regression.fit import Estimates, Estimator
from fedjob_workloads._studies.regression.weights import RowWeights
from fedjob_workloads._studies.rounds.task import Task
from fedjob_workloads._studies.rounds.view import DESIGN, View


@dataclass
class Model(ABC):
    """Fits the study's outcome to any of its columns."""

    view: View
    weights: RowWeights | None = None
    """The weights of the rows in every fit, for the kinds of regression that support them."""
    has_comparable_deviances: ClassVar[bool] = True
    """True if a term can be tested by the deviances of the fits with and without it. Otherwise Wald's test is used."""

    def preparations(self) -> Mapping[str, Task]:
        """Return the tasks that must end before any fit begins, by name."""
        return {}

    @property
    def is_ready(self) -> bool:
        """True once fits can begin: the task `DESIGN` has standardised the columns, and the preparations are done."""
        if self.weights and not self.weights.is_ready:
            return False
        return all(map(self.view.is_done, (DESIGN, *self.preparations())))

    @abstractmethod
    def estimator(self, design: Design, *, is_robust: bool = False) -> Estimator:
        """Return the task that fits some columns, which may be none."""

    @abstractmethod
    def at_one_site(self, design: Design, frame: Frame, *, is_robust: bool) -> Estimator:
        """Return the task that fits some columns to one site's rows, for ``siteEstimates``."""

    def within_sites(self, design: Design) -> Estimator | None:  # noqa: ARG002 - for subclasses
        """Return the task that fits the columns while each site fits its own intercept or baseline, and keeps it.

        Comparing that with the main fit shows confounding by site. ``None`` means that this model has no such fit.
        """
        return None

    def with_degrees(self, estimates: Estimates) -> Estimates:
        """Return a fit with the degrees of freedom that its estimator cannot know."""
        return estimates

    def warnings(self, estimates: Estimates) -> Iterable[str]:  # noqa: ARG002 - for subclasses
        """Return the warnings about the main fit that only this kind of regression has."""
        return ()
