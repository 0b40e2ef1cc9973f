"""Messages of ``POST /v1/steps``, by which the operator asks a client or a host for any step of an algorithm.

The operator posts a `StepTask`, and gets a `StepView`. The step is either a round, whose answers are uploaded to the
aggregator, or a statistic, such as a survey or an evaluation, whose answers come back in the view. The operator decides
on statistics; only a round changes the model, and needs a commit.
"""

from typing import Annotated, Any, Final, Self

from pydantic import Field, ValidationInfo, field_validator, model_validator

from fedjob_protocol._messages.client_api import Destination, ModelOrigin, TaskState, TrainTask
from fedjob_protocol._messages.host_api import Clients
from fedjob_protocol._messages.party_api import PartyView
from fedjob_protocol._messages.query_api import QueryPlan
from fedjob_protocol._privacy.secure_api import Purpose, SumName
from fedjob_protocol._statistics.interface import Inquiry
from fedjob_protocol._statistics.known import STATISTICS
from fedjob_protocol._tables.csv_columns import Names
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import MAX_PARTICIPANTS, ModelReference, StateMark, SumRule
from fedjob_protocol.training import TrainingConfig
from fedjob_protocol.wire import Answer, ClientIndex, Line, Message, Name, RoundNumber, ShortText, Url, is_absent

EACH_CLIENT: Final = "{client}"
"""Stands for the index of each client in the URLs of a destination."""

Seed = Annotated[int, Field(ge=0, le=2**63 - 1)]


class StepTask(Message):
    """Body of ``POST /v1/steps?wait=``. Posting it again returns its state; the same work is not computed twice."""

    job_uid: Name
    purpose: Purpose = Purpose.UPDATE
    """``Update`` for a round of the job's algorithm, otherwise the statistic."""
    round: RoundNumber
    clients: Clients
    origin: ModelOrigin | None = None
    """The model that the step starts from, or measures."""
    initial: ModelOrigin | None = Field(default=None, exclude_if=is_absent)
    """The model of round 0, if the training compares with it."""
    columns: Names | None = None
    """For ``csv``: the order of the model's features, as hashes of their names."""
    masked_attempt: int | None = Field(default=None, ge=1)
    """Set if the answers go into a secure sum: the attempt at it."""

    question: Any = Field(default=None, validate_default=True)
    """The question of a statistic, in the form that the statistic defines. The answers are in the response."""

    destination: Destination | None = None
    """The place at the aggregator for a round's answers. ``{client}`` in a URL stands for each client's index."""
    config: TrainingConfig | None = None
    """From round 1."""
    seeds: dict[ClientIndex, Seed] = Field(default={}, max_length=MAX_PARTICIPANTS)
    """From round 1, by client: the seed that replaces that of the config."""
    must_read: tuple[Name, ...] = Field(default=(), max_length=16)
    """With differential privacy: the settings that fail the job if they are not read. No others are reported."""
    edited: tuple[Name, ...] = Field(default=(), max_length=16, exclude_if=lambda names: not names)
    """The fields of `config` that an edit of the job has changed. A training that ignores one of them fails."""
    best_round: RoundNumber | None = None
    """The round of the best model so far, if clients have models of their own. They keep theirs of that round."""
    last_round: RoundNumber | None = Field(default=None, exclude_if=is_absent)
    """For a script: the round that its schedule has to reach."""
    states: dict[ClientIndex, StateMark] = Field(default={}, max_length=MAX_PARTICIPANTS)
    """For an evaluation: the state that each of the clients must still have."""
    is_extra: bool = False
    """For an evaluation that a job with the same models may lack, so that it leaves no state: that of round 0, and one
    that is due only since its round is the last."""
    repeats: int = Field(default=0, ge=0, exclude_if=lambda number: not number)
    """For an evaluation without masks: the number of earlier attempts. With a new one, failed clients try again."""
    guests: dict[ClientIndex, int | None] | None = Field(default=None, max_length=MAX_PARTICIPANTS)
    """Set if the hosts of a group share the round: the clients of other hosts, each with the number of examples that it
    has there. A further request in the same attempt may then add clients."""
    seed: Seed = 0
    """The seed of the initial model."""
    preparation: Preparation | None = None
    """The result of the survey of tables, to store with the initial model."""
    sum_rule: SumRule | None = None
    """Absent: the round takes single updates only. With `integer_bits` it does so too, and this has their weights."""
    sum_url: Url | None = None
    """Target of a host's partial sums, or of a party's statement that it is ready."""
    queries: QueryPlan | None = Field(default=None, exclude_if=is_absent)
    """Set if the clients answer queries first."""

    @field_validator("question")
    @classmethod
    def _typed(cls, question: object, info: ValidationInfo) -> Message | None:
        """Parse the question as the message that its statistic defines. A round has none."""
        purpose = info.data.get("purpose", Purpose.UPDATE)
        if purpose is Purpose.UPDATE:
            return None
        if purpose not in STATISTICS:
            raise ValueError(f"this installation lacks the code for {purpose}; install fedjob with its workloads")
        return STATISTICS[purpose].question_type.model_validate(question or {})

    @model_validator(mode="after")
    def _consistent(self) -> Self:
        if len(set(self.clients)) < len(self.clients):
            raise ValueError("a client is listed twice")
        if self.initial and not (self.base and self.initial.digest):
            raise ValueError("only a step on a committed model has an initial one, and that needs its digest")
        is_round = self.question is None
        problem = self._round_problem() if is_round else self._statistic_problem()
        if problem:
            raise ValueError(problem)
        if self.guests is not None and (not is_round or self.round == 0 or self.masked_attempt or self.queries):
            raise ValueError("only a training without masks and queries has guests")
        return self

    def _round_problem(self) -> str | None:
        if self.destination is None:
            return "a round needs a destination"
        if self.round == 0:
            if self.masked_attempt or len(self.clients) > 1:
                return "one client sends the initial model, without masks"
            return None
        if self.base is None or self.config is None or self.seeds.keys() != set(self.clients):
            return "a round needs a committed model as its origin, a config, and the seed of each client"
        if self.masked_attempt:
            is_same_attempt = self.masked_attempt == self.destination.attempt
            if not self.sum_url or not is_same_attempt:
                return "a masked sum needs a sumUrl, and the attempt of its destination"
        return None

    def _statistic_problem(self) -> str | None:
        """Check that a statistic has the only round number that fits it.

        A party unmasks one sum for each purpose and round. Under another number, it would unmask a second sum of the
        same values, and the difference of the two could show a single site's.
        """
        if self.destination is not None or self.queries is not None:
            return "a statistic has no destination"
        if STATISTICS[self.purpose].measures_model:
            if self.base is None or self.base.round != self.round:
                return "the origin must be the model of the round"
        elif self.round or self.origin or self.columns:
            return f"{self.purpose} has round 0, and no origin or columns"
        return None

    @property
    def base(self) -> ModelReference | None:
        """The origin, if it is a committed model of this job."""
        origin = self.origin
        if origin is None or origin.round is None or origin.digest is None:
            return None
        if origin.token is not None:  # only another job's model comes with a token
            return None
        return ModelReference(round=origin.round, digest=origin.digest)

    @property
    def references(self) -> tuple[str | None, ...]:
        """The digest of `initial`, if there is one. The answers depend on it as they do on the `base`."""
        return (self.initial.digest,) if self.initial else ()

    def with_clients_of(self, earlier: "StepTask") -> "StepTask":
        """Return this task with the clients of another request in the same attempt, if hosts share the round.

        Such requests may overtake each other, so none takes a client away.
        """
        if self.guests is None or earlier.guests is None or not self.has_address_of(earlier):
            return self
        seeds = earlier.seeds | self.seeds
        return self.model_copy(update={"clients": tuple(seeds), "seeds": seeds, "guests": earlier.guests | self.guests})

    def has_address_of(self, other: "StepTask") -> bool:
        """Return whether the answers to two tasks go to one attempt at a round, in one term of the operator."""
        ours = self.destination
        theirs = other.destination
        if ours is None or theirs is None or self.round != other.round:
            return False
        return (ours.term, ours.attempt, ours.boot_id) == (theirs.term, theirs.attempt, theirs.boot_id)

    def training_of(self, client: int) -> TrainTask:
        """Return a client's part of a round after round 0."""
        assert self.config is not None
        config = self.config.model_copy(update={"seed": self.seeds[client]})
        return TrainTask(
            config=config,
            columns=self.columns,
            must_read=self.must_read,
            edited=self.edited,
            best_round=self.best_round,
            last_round=self.last_round,
        )

    @property
    def inquiry(self) -> Inquiry[Any, Any]:
        """The state of a statistic, as far as a site knows it."""
        return Inquiry(question=self.question, is_masked=self.masked_attempt is not None, model=self.base)

    @property
    def integer_bits(self) -> int | None:
        """The bits of each value, if updates are rounded to grids."""
        update_type = self.config.update_type if self.config else None
        return update_type.integer_bits if update_type else None

    @property
    def sum_name(self) -> SumName | None:
        """The attempt at a secure sum, if the step is masked."""
        attempt = self.masked_attempt
        return SumName(purpose=self.purpose, round=self.round, attempt=attempt) if attempt else None

    @property
    def agreed_rule(self) -> SumRule | None:
        """The rule for adding updates, as all parties must agree on it: without the number of participants.

        That number only bounds the values. It shrinks when a sum is repeated with just the parties that were in it.
        """
        if self.sum_rule is None:
            return None
        return self.sum_rule.model_copy(update={"participants": 1})

    @property
    def settings(self) -> object:
        """All that the answers depend on besides job, round and model."""
        signed_by_parties = (self.base, self.columns, self.agreed_rule) if self.masked_attempt else None
        weights = self.agreed_rule if self.integer_bits else None  # an update is weighted before it is rounded
        work = (self.purpose, self.question, self.config, self.seed, self.preparation, self.references)
        return *work, signed_by_parties, weights


class ClientAnswer(Answer):
    """One client's answer to a statistic, or why there is none."""

    value: Any = None
    """The answer, in the form that the statistic defines."""
    reason: Line | None = None
    message: ShortText | None = None


class StepView(Answer):
    """Answer of ``POST /v1/steps``."""

    round: RoundNumber
    state: TaskState
    term: int = 0
    attempt: int = 0
    epoch: int = 0
    epochs: int = 0
    metrics: dict[Line, float] = Field(default_factory=dict)
    reason: Line | None = None
    message: Line | None = None
    trainings: int = 0
    """Number of clients that this process has trained for this work identity."""
    transfers_repeated: int = 0
    """Number of repeated downloads of the model and uploads of the update."""
    purpose: Purpose = Purpose.UPDATE
    answers: dict[ClientIndex, ClientAnswer] = Field(default={})
    """The answers to a statistic from the clients that are done so far; under masks, only from those that failed."""
    party: PartyView | None = None
    """The party's progress in a masked statistic, once it has its input."""
    client: ClientIndex | None = Field(default=None, exclude_if=is_absent)
    """The client that is training. Members and the clients of a private job omit this and the following fields."""
    step: int | None = Field(default=None, exclude_if=is_absent)
    """Steps of its optimizer in this round, if they can be counted."""
    steps: int | None = Field(default=None, exclude_if=is_absent)
    """Its planned steps, if they are known."""
    loss: float | None = Field(default=None, exclude_if=is_absent)
    """A recent training loss, if it is known and finite."""

    @field_validator("answers")
    @classmethod
    def _typed(cls, answers: dict[int, ClientAnswer], info: ValidationInfo) -> dict[int, ClientAnswer]:
        """Parse each value as the answer that the statistic defines. A round has none."""
        statistic = STATISTICS.get(info.data.get("purpose", Purpose.UPDATE))
        if statistic is None:
            return {}
        parsed = dict(answers)
        for client, answer in answers.items():
            if answer.value is not None:
                parsed[client] = ClientAnswer(value=statistic.answer_type.model_validate(answer.value))
        return parsed
