"""The content of a study's report, beyond the fields that the operator's `Report` declares.

The records of methods are *extra* fields, in plain JSON, so that a method needs no line here.
"""

from enum import StrEnum
from typing import Self

from pydantic import ConfigDict, Field

from fedjob_operator._report.document import Report
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.exhibits import Exhibit


class Place(StrEnum):
    """The places for a method's tables and figures, in the order of the page."""

    DESIGN = "Design"
    """After Table 1."""
    OUTCOMES = "Outcomes"
    """After the survival curves."""
    EFFECTS = "Effects"
    """Before the coefficients."""
    TERMS = "Terms"
    """After the coefficients."""
    CHECKS = "Checks"
    """After the tests and the effects by site."""


class PlacedExhibit(Answer):
    """A table or figure, with its place on the page."""

    place: Place
    exhibit: Exhibit


class Paper(Report):
    """The report of a study."""

    model_config = ConfigDict(extra="allow")

    exhibits: tuple[PlacedExhibit, ...] = Field(default=(), exclude=True)

    @classmethod
    def of(cls, report: Report) -> Self:
        """Return a report as a paper. One that an earlier release has pickled is a plain `Report`."""
        return report if isinstance(report, cls) else cls.model_construct(**dict(report))

    def exhibits_at(self, *places: str) -> list[Exhibit]:
        """Return the methods' tables and figures at some places."""
        return [placed.exhibit for placed in self.exhibits if placed.place in places]
