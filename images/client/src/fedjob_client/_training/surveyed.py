"""The interface of a trainer that waits for a survey before it can train.

For some data, the shape of the model depends on all sites: on their columns, categories or classes. The job's trainer
cannot be created for them when the job is loaded. Its constructor raises `NotSurveyedError`, and the workload of the
data supplies a `SurveyedTrainer` in its place. That answers the survey. Each model then brings a preparation, which
says how rows become examples, and `SurveyedTrainer.prepare` creates the job's trainer for it.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import Any, NamedTuple

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._training.baseline_files import LoneModel
from fedjob_client.data.dataset import Array, Dataset
from fedjob_client.errors import DataError
from fedjob_client.trainer import Params, Trainer
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Design, Question, SiteSummary
from fedjob_protocol.algorithms._site import Rows
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import Answer, Message


class NotSurveyedError(DataError):
    """A trainer asked for its examples before the survey. It is created again afterwards."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PredictionInputs:
    """What a request to ``/predict`` asks for: JSON ``inputs``, uploaded ``files``, or held-out ``samples``."""

    inputs: Any
    files: Sequence[tuple[str, bytes]]
    samples: int | None
    start: int
    id_column: str | None


class TrialRound(NamedTuple):
    """The output of `fedjob try` about a job's algorithm."""

    line: str
    results: dict[str, Any]


class SurveyedTrainer(Trainer, ABC):
    """Holds a client's rows and the site's rules for them. After `prepare`, it passes calls on to the job's trainer.

    Each method raises `ClientError` if the rows do not fit, or the site's rules do not allow the answer.
    """

    config: ClientConfig
    has_examples = False
    """True for images and texts, which have no columns."""
    preparation: Preparation | None = None
    dataset: Dataset | None = None
    """The examples that the job's trainer has got."""

    # What the site may tell

    @property
    @abstractmethod
    def limits(self) -> Disclosure:
        """The limits on the statistics that leave this client in this job."""

    @property
    @abstractmethod
    def clearance(self) -> Clearance | None:
        """The terms on which the sites of a project have accepted the job."""

    @property
    @abstractmethod
    def design(self) -> Design:
        """The settings of the data, from the job's parameters and the site's own."""

    @abstractmethod
    def weight(self, rows: int) -> int:
        """Return what the server learns of a number of rows, besides the total under masks."""

    @abstractmethod
    def answering(self, purpose: str) -> AbstractContextManager[None]:
        """Return the context in which the site answers a statistic of a workload."""

    @abstractmethod
    def has_comparable_rows(self, *, at_least: int) -> bool:
        """Return whether there are so many different rows that no other client has the same by chance."""

    # The survey

    @abstractmethod
    def summary(self, question: Question) -> SiteSummary:
        """Answer the survey."""

    @abstractmethod
    def figures(self) -> tuple[SiteSummary, Mapping[str, int]]:
        """Return the summary without figures, and this site's part in the secure sum that fills it."""

    @abstractmethod
    def blinded_columns(self) -> frozenset[str]:
        """Return the keys of the columns whose totals may be those of too few sites."""

    @abstractmethod
    def describe(self, question: Message) -> Answer:
        """Answer the question of a workload's statistic."""

    @abstractmethod
    def continued(self, stored: Preparation, surveyed: Preparation) -> Preparation:
        """Return the preparation of a warm start: that of the ``stored`` model, with this job's settings."""

    @abstractmethod
    def prepare(self, preparation: Preparation) -> None:
        """Create the job's trainer for a model's preparation, unless it exists."""

    # Rounds

    @property
    @abstractmethod
    def prepared(self) -> Trainer:
        """The job's trainer."""

    @abstractmethod
    def prepared_rows(self) -> Rows:
        """Return the training rows, as an algorithm sees them in ``site.table``."""

    @abstractmethod
    def snapshot(self) -> object:
        """Return an object that equals that of another trainer only if both have read the same rows."""

    # Evaluations and predictions

    @property
    @abstractmethod
    def holds_out(self) -> bool:
        """False if models are evaluated on the training rows."""

    @abstractmethod
    def check_evaluated_rows(self) -> None:
        """Refuse if the metrics of the held-out rows must not leave, as when these are too few."""

    @abstractmethod
    def held_out_groups(self) -> Array | None:
        """Return the group of each held-out example, if `dataset` does not have it. A group counts once in limits."""

    @abstractmethod
    def fit_alone(self, like: Params, ridge: float) -> LoneModel:
        """For an algorithm that does not train: return its model of this site alone, in the shapes of ``like``."""

    @abstractmethod
    def predicted(self, params: Params, asked: PredictionInputs) -> dict[str, Any]:
        """Return the fields of `PredictAnswer`. New inputs are read and prepared as in training."""

    # `fedjob try`

    def begin_trial(self) -> None:
        """Get ready for a survey that has no other site."""

    @abstractmethod
    def trial_round(self) -> TrialRound | None:
        """Return the output about the job's algorithm, or ``None`` to let it take round 1 with this site alone."""
