"""The form in which the engine and each workload declare what leaves a site.

An output's declaration has its row in the manual's page "What leaves a site", and a function that words it for one job.
The consent screen, ``fedjob-client check`` and the audit log print the lines of that function.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Generic, Protocol, TypeAlias, TypeVar

Step: TypeAlias = int | str
"""The occasion of an answer: the number of a round, or the purpose of a statistic."""
Facts = TypeVar("Facts")
"""The facts of a job and a site that decide whether an output is sent."""


@dataclass(frozen=True, kw_only=True)
class Output(Generic[Facts]):
    """One kind of figure that a site sends. The texts are Markdown, with links relative to ``docs/consortium``."""

    name: str
    content: str
    limits: str
    """The settings of the policy that limit it, and what it never contains."""
    lines: Callable[[Facts], Iterable[str]]
    """Words it for one job, with no line if the job does not get it."""


@dataclass(frozen=True, kw_only=True)
class OutputGroup(Generic[Facts]):
    """Outputs that share a section of the manual."""

    title: str
    introduction: str = ""
    name_heading: str
    """The heading of the table's first column."""
    outputs: tuple[Output[Facts], ...]

    def lines(self, facts: Facts) -> Iterator[str]:
        """Yield the lines of the outputs that one job gets."""
        for output in self.outputs:
            yield from output.lines(facts)


class OutputGate(Protocol):
    """A workload's check that each answer of a site has only the outputs that are declared for the job."""

    def answering(self, step: Step) -> AbstractContextManager[None]:
        """Enclose the computation of an answer. Raise `DisclosureError` if it has not passed."""

    def passed(self, step: Step) -> list[str] | None:
        """Return the lines of the outputs in an answer, for the audit log; ``None`` if it has not seen that answer."""
