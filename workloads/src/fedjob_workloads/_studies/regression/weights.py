"""The interface of weights for the rows of a regression, which another model has estimated.

A row with the weight 3 adds three times its loss, score and information. It is still one patient, so the inverse of the
information is no covariance, and the deviance gives no test. Weighted fits therefore always have robust errors.

Weights never leave a site. It computes them for its frame from the q coefficients of the other model. Each method that
takes a frame raises `DisclosureError` if a few patients would carry most of a sum.
"""

from abc import ABC, abstractmethod

from fedjob_protocol._numerics.array_types import Floats
from fedjob_workloads._studies.design.model_frame import Frame


class RowWeights(ABC):
    """Positive weights, which can be used once `is_ready`."""

    @property
    @abstractmethod
    def is_ready(self) -> bool:
        """True once the weights are estimated, and all sites have accepted them."""

    @property
    @abstractmethod
    def obstacle_to_times(self) -> str | None:
        """The reason why some site sends no weighted sums by time, if there is one."""

    @property
    @abstractmethod
    def coefficient_count(self) -> int:
        """The number q."""

    @abstractmethod
    def of(self, frame: Frame) -> Floats:
        """Return the weight of each row, for sums over all rows."""

    @abstractmethod
    def by_time(self, frame: Frame) -> Floats:
        """Return the same weights for sums by the time of an event, which have stricter limits."""

    @abstractmethod
    def population(self, frame: Frame) -> Floats:
        """Return the weights with which to average predictions over the patients whom the fit represents."""

    @abstractmethod
    def gradients(self, frame: Frame, rows: slice) -> Floats:
        """Return ``(rows, q)``: the derivatives of the logarithm of some rows' weights."""

    @abstractmethod
    def influences(self, frame: Frame, rows: slice) -> Floats:
        """Return ``(rows, q)``: how far each of some rows has moved the coefficients."""
