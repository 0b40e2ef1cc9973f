"""The messages of the link between a member and its training pod.

The pod begins with `Hello`. The member then sends `Install` if the job has a bundle, its `StateFile`s and `Load`, and
later for each step any `Model` and a `Step`. The pod answers `Install` with an `Outcome`, and `Load` and `Step` with
the files that have changed, and an `Outcome`.

A further pod of a client with several nodes gets `Follow` in place of `Load`, and afterwards only `Collect`, which it
answers in the same way. The first pod sends `Finished` after each step, and its own files once it gets `Collect` too.

An image may be of another release than its agent, so `Hello` has the number of its protocol. A pod refuses unknown
fields, and a member ignores them.
"""

from functools import cache
from typing import Annotated, Final, Literal, TypeAlias

from pydantic import Field, TypeAdapter

from fedjob_client._baseline.kept import KeptRound
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer
from fedjob_client._policy.examples import ExampleOffer
from fedjob_client._policy.policy import Reported
from fedjob_client._remote.interface import Count, Facts
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._records.model_signature import Meaning
from fedjob_protocol._records.provenance import Provenance
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.csv_columns import CsvColumns
from fedjob_protocol.aggregator_api import MAX_TRACEBACK, TrainingReport
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.wire import MAX_MESSAGE, Answer, Lines, Message, Metrics, Name, Sha256Digest, ShortText, is_absent

MAX_STATE_FILES: Final = 10_000
MAX_MISSING: Final = 100

FileName = Annotated[str, Field(min_length=1, max_length=1024)]


class StateFile(Message):
    """A file of the client's state folder, in either direction. The payload is its content."""

    kind: Literal["file"] = "file"
    name: FileName


# From the member


class Install(Message):
    """The job's bundle, which is the payload. None of its code runs yet."""

    kind: Literal["install"] = "install"
    config: ClientConfig
    digest: Sha256Digest


class Node(Message):
    """A pod's place among those of its client."""

    rank: int
    first: str
    """The address of the first pod."""
    key: str = Field(repr=False)
    """The key and certificate that the pods share."""


class Load(Message):
    """The job, with the site's paths and rules for its data."""

    kind: Literal["load"] = "load"
    config: ClientConfig
    parameters: str
    """The parameters of the data as YAML. A policy may have numbers as keys, which JSON would turn into texts."""
    offer: Offer | None = None
    example_offer: ExampleOffer | None = None
    statistics: Disclosure | None = None
    report: Reported
    threads: int
    node: Node | None = Field(default=None, exclude_if=is_absent)


class Follow(Message):
    """Lets a further pod run the ranks that the first pod asks for."""

    kind: Literal["follow"] = "follow"
    config: ClientConfig
    node: Node


class Collect(Message):
    """Asks a pod of a client with several nodes for its changed files."""

    kind: Literal["collect"] = "collect"


class Model(Message):
    """The model of the following steps; with ``is_state``, the arrays of its algorithm. The payload has the tensors."""

    kind: Literal["model"] = "model"
    digest: str
    round: int | None = None
    metadata: dict[str, str] = Field(default={})
    is_state: bool = False
    is_initial: bool = False
    """True for the model of round 0 as the reference of all following steps."""


class Step(Message):
    """A round or an evaluation."""

    kind: Literal["step"] = "step"
    task: StepTask
    """The operator's task, without its addresses and tokens."""
    has_model: bool


class Charged(Message):
    """The answer to `Charge`: the ledgers have the training."""

    kind: Literal["charged"] = "charged"


class Cancel(Message):
    """Ends the current step early, if there is one."""

    kind: Literal["cancel"] = "cancel"


# From the pod


class Hello(Answer):
    """The first message. It has these fields in every release."""

    version: int
    release: Name


class Progress(Answer):
    """The last finished epoch."""

    kind: Literal["progress"] = "progress"
    epoch: Count
    metrics: Metrics


class Charge(Answer):
    """Asks to write a training with differential privacy to the ledgers, before it uses an example."""

    kind: Literal["charge"] = "charge"
    examples: Count


class Finished(Answer):
    """The ranks of all nodes have ended a step, and written their files."""

    kind: Literal["finished"] = "finished"


class PodFacts(Facts):
    """All that the member knows of the job's trainer."""

    needs_survey: bool = False
    """True if the trainer reads a table, images or texts, which the sites compare first."""
    backend: Literal["cpu", "gpu"] = "cpu"
    is_sharded: bool = False
    """True if the member has to keep model and update on its disk. Their limits stay the same."""
    columns: CsvColumns | None = None
    meaning: Meaning | None = None
    provenance: Provenance = Provenance()
    """The fingerprints of the code."""


class Failure(Answer):
    """An error in the pod."""

    reason: Name
    type_name: Name
    message: ShortText
    public: ShortText | None = None
    """The words that the pod takes for free of data."""
    traceback: Annotated[Lines, Field(max_length=MAX_TRACEBACK + MAX_MESSAGE)] = ""
    missing: tuple[Name, ...] = Field(default=(), max_length=MAX_MISSING)
    """The libraries that the job's code imports, and the image lacks."""
    step: Count | None = None
    """The local step after which values were first seen not to be finite."""
    has_lost_node: bool = False


class Outcome(Answer):
    """The end of an `Install`, a `Load` or a `Step`. After a round, the payload is the update."""

    kind: Literal["outcome"] = "outcome"
    facts: PodFacts | None = None
    """Absent if there is no trainer."""
    removed: tuple[FileName, ...] = Field(default=(), max_length=MAX_STATE_FILES)
    """The state files that are gone."""
    failure: Failure | None = None
    examples: Count = 0
    report: TrainingReport = TrainingReport()
    evaluation: EvaluationView | None = None
    comparison: KeptRound | None = None
    """The comparison with a model trained alone, if it has to stay at the site."""
    restarts: bool = False
    """After `Install`: the program starts again, with the job's packages, and waits for a new connection."""


Request: TypeAlias = StateFile | Install | Load | Follow | Collect | Model | Step | Charged | Cancel
Reply: TypeAlias = StateFile | Progress | Charge | Finished | Outcome


def parse_request(text: bytes) -> Request:
    """Parse a member's message; raise `pydantic.ValidationError`."""
    return _requests().validate_json(text)


def parse_reply(text: bytes) -> Reply:
    """Parse a pod's message; raise `pydantic.ValidationError`."""
    return _replies().validate_json(text)


@cache
def _requests() -> TypeAdapter[Request]:
    return TypeAdapter(Annotated[Request, Field(discriminator="kind")])


@cache
def _replies() -> TypeAdapter[Reply]:
    return TypeAdapter(Annotated[Reply, Field(discriminator="kind")])
