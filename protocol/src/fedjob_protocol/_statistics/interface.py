"""The interface of a statistic: an exchange between rounds, whose small answers go to the operator.

The operator sends the question of an `Inquiry`. Each client calls ``check_disclosure`` and ``contribute`` with its
`StatisticSite`. The operator then calls ``update``, which sets the result or a new question.
"""

from abc import abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final, Generic, Literal, Protocol, TypeAlias, TypeVar

from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._messages.screening_api import AskedCounts, ScreeningStep, Transcript
from fedjob_protocol._privacy.secure_api import Purpose, Ready
from fedjob_protocol._privacy.settings import Privacy, secure_aggregation
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import MAX_NOTES, Question, SiteSummary, TableSurvey
from fedjob_protocol.aggregator_api import ModelReference
from fedjob_protocol.algorithms import Algorithm, Sum
from fedjob_protocol.wire import MAX_MESSAGE, Answer, Message

EXAMPLES: Final = "examples"
"""The channel of a masked answer with the client's number of examples, which is not masked."""
SCHEMA: Final = "schema"
"""The optional channel of a masked answer with a table's declared columns. They must be the same at all sites."""
BLINDED: Final = "blinded"
"""The optional names of those sums of a masked answer whose totals nobody may read, since too few sites may have a part
in them. The party sends secret random numbers in their place. This list stays at the site."""

QuestionT = TypeVar("QuestionT", bound=Message)
ResultT = TypeVar("ResultT")
PooledSurvey: TypeAlias = tuple[TableSurvey, Preparation | None]
"""The result of a survey. It has no preparation if the sites do not fit together."""


@dataclass(frozen=True, kw_only=True)
class Inquiry(Generic[QuestionT, ResultT]):
    """The state of a statistic. Sites receive `question`, `is_masked` and `model`; the rest describes their answers."""

    question: QuestionT
    is_masked: bool = False
    model: ModelReference | None = None
    schemas: Mapping[int, SiteSummary | None] = field(default_factory=dict)
    """Under masks: the values of `SCHEMA`, by client."""
    roster: Sequence[Ready] = ()
    """Under masks: the parties."""
    failures: Mapping[int, str] = field(default_factory=dict)
    """Reason and message of the clients that could not answer."""
    absent: Sequence[int] = ()
    """The clients that did not answer in time."""
    result: ResultT | None = None
    """Set by the last update. Until then, the sites are asked the new question."""


@dataclass(slots=True)
class Findings:
    """Messages by their severity. Only errors fail the job."""

    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


class Screener(Protocol):
    """A site's part in deciding whether an analysis of a project may run."""

    def next_step(self, transcript: Transcript) -> ScreeningStep:
        """Return the site's terms for an empty transcript, and otherwise what follows from the totals."""

    def counts(self, asked: AskedCounts) -> Sequence[int]:
        """Return the site's part of the next secure sum."""


class StatisticSite(Protocol):
    """One client while it answers. Its methods keep the limits of its site."""

    @property
    def has_noise(self) -> bool:
        """True if the job has differential privacy."""

    @property
    def clearance(self) -> Clearance | None:
        """The terms on which the sites of a project have accepted the job; ``None`` if it needs no screening."""

    @property
    def screener(self) -> Screener:
        """Its part in the screening. Raises an exception if the job has none."""

    def summary(self, question: Question) -> SiteSummary:
        """Summarise its table."""

    def summary_sums(self) -> tuple[SiteSummary, Mapping[str, int]]:
        """Return the declared columns of its table, and its summary as integers by name."""

    def blinded_columns(self) -> frozenset[str]:
        """Return the keys of the columns whose sums are `BLINDED`."""

    def describe(self, question: Message) -> Any:
        """Answer a workload's own question about its table. Raises an exception if the job has another workload."""

    def tell_owner(self, title: str, warnings: Sequence[str]) -> None:
        """Write the result of a check to the client's own log."""

    def check_metrics(self) -> None:
        """Raise an exception if its privacy budget does not allow exact metrics."""

    def evaluate(self) -> EvaluationView:
        """Evaluate the step's model on its held-out examples."""


class Statistic(Algorithm[Inquiry[QuestionT, ResultT], StatisticSite]):
    """Asks for one message of each site, or under masks for `EXAMPLES` and one integer for each `Sum`.

    A party reveals one sum per purpose and round, so under masks the first update must give the result.
    Sites create it without arguments; parameters are for `update`.
    """

    purpose: ClassVar[Purpose]
    """The statistic's name in requests, secure sums and the status."""
    title: ClassVar[str]
    """The statistic's name in logs."""
    audit_task: ClassVar[Literal["survey", "evaluate"]] = "survey"
    question_type: ClassVar[type[Message]]
    answer_type: ClassVar[type[Message]] = Answer
    answer_channel: ClassVar[str] = "answer"
    """The only channel without masks, whose values have `answer_type`."""
    measures_model: ClassVar[bool] = False
    """True if it is about a committed model, so that an answer stays valid when its pod is gone.

    False if it is about the data, and precedes round 0.
    """
    max_clients: ClassVar[int] = 1000
    """The most clients of one process in a request without masks, so that the response stays within its limit."""

    def is_masked(self, privacy: Privacy | None) -> bool:
        """Return whether a job masks the answers. Sites refuse the other form."""
        return secure_aggregation(privacy) is not None

    def agreed(self, state: Inquiry[QuestionT, ResultT]) -> tuple[object, ...]:
        """Return the values that all parties sign, or raise `AlgorithmError` if their sums cannot be added."""
        return state.model, state.question

    def announced(self, names: Iterable[str]) -> tuple[str, ...] | None:  # noqa: ARG002 - for those that need it
        """Return the names that a party tells its peers, given those of its sums; ``None`` if the layout is fixed."""
        return None

    def layout(self, state: Inquiry[QuestionT, ResultT]) -> list[str]:
        """Return the entries of the masked vector in order. One that a site leaves out is 0."""
        return [name for name, channel in self.ask(state).items() if isinstance(channel, Sum)]


class SurveyCheck(Statistic[QuestionT, Findings]):
    """A further exchange after the survey, whose warnings and errors are added to the survey's."""

    omission: ClassVar[str] = "it is left out"
    """The consequence for the job if some site cannot take part."""

    @abstractmethod
    def question_after(self, survey: TableSurvey, preparation: Preparation) -> QuestionT | None:
        """Return the question to the sites; ``None`` if this survey needs no such check."""

    def further_checks(self, findings: Findings) -> Sequence["SurveyCheck[Any]"]:  # noqa: ARG002 - for those that have any
        """Return the checks whose questions follow from the result of this one."""
        return ()


def with_findings(survey: TableSurvey, purpose: Purpose, findings: Findings) -> TableSurvey:
    """Add the findings of a check to a survey."""

    def distinct_lines(*lines: str) -> tuple[str, ...]:
        return tuple(dict.fromkeys(line[:MAX_MESSAGE] for line in lines))

    warnings = distinct_lines(*survey.warnings, *findings.warnings)
    errors = distinct_lines(*survey.errors, *findings.errors)
    if len(warnings) > MAX_NOTES:
        num_shown = MAX_NOTES - 1
        warnings = (*warnings[:num_shown], f"and {len(warnings) - num_shown} more")
    checks = (*(survey.checks or ()), purpose.value)
    notes = (*survey.notes, *distinct_lines(*findings.notes))
    return survey.model_copy(update={"notes": notes, "warnings": warnings, "errors": errors, "checks": checks})
