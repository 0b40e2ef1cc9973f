"""The part of the status that describes a job's models: their origin, their quality, and their delivery."""

from typing import Annotated

from pydantic import Field

from fedjob_operator._api.status_edits import Restart
from fedjob_operator._api.status_pods import MAX_RESULTS_ORDINAL
from fedjob_operator._api.types import (
    Bool,
    Counter,
    Digest,
    Index,
    Label,
    MetricName,
    NumClients,
    ResultsState,
    RoundNumber,
    Text,
    Time,
)
from fedjob_protocol._records.basis import Basis
from fedjob_protocol._tables.csv_columns import CsvColumns
from fedjob_protocol.wire import MAX_METRICS, Answer, Identifier, Number, Path, Whole

MAX_RESTARTED = 1000


class Metric(Answer):
    """One metric of a model."""

    name: MetricName
    """Name, such as accuracy."""
    value: Number
    """Value, which is finite."""


class BaselineStatus(Answer):
    """Comparison of the federated model with each client's locally trained model, on that client's held-out data."""

    round: RoundNumber
    """The last evaluated round."""
    federated_better: Counter = 0
    """Clients at which the federated model is clearly better."""
    alone_better: Counter = 0
    """Clients at which their own model is clearly better."""
    undecided: Counter = 0
    """The other clients that have evaluated."""
    restarted: tuple[Index, ...] = Field(default=(), max_length=MAX_RESTARTED)
    """Clients that have lost their own model, and so are not compared."""
    message: Text
    """The result in words. `fedjob report` has the figures."""


class BestModel(Answer):
    """The best model by the objective, or else by the loss."""

    round: RoundNumber
    """Round of the model."""
    value: Number
    """Value of that metric."""
    examples: Counter | None = None
    """From releases up to 0.6: the examples behind the value, if clients may have been missing."""
    metrics: tuple[Metric, ...] | None = Field(default=None, max_length=MAX_METRICS)
    """All metrics of the best model."""
    digest: Digest
    """Digest of its checkpoint."""


class Choice(Answer):
    """State of the choice of the best model. Only figures of the same clients, data and code are compared."""

    basis: Basis | None = None
    """The basis of the compared figures."""
    since: RoundNumber | None = None
    """The round with which the choice has begun anew, if it has."""
    compared: RoundNumber = 0
    """The last round that was compared."""
    skipped: Counter = 0
    """Rounds since the last improvement that could not be compared. `stop.patienceRounds` does not count them."""
    answered: Counter | None = None
    """Number of clients that have measured the last evaluated round."""
    is_outdated: Bool = False
    """True if the choice begins anew with the next figure."""


class CommittedModel(Answer):
    """A committed model."""

    round: RoundNumber
    """Round of the model."""
    digest: Digest
    """Digest of its checkpoint."""
    path: Path | None = None
    """Path of the checkpoint on the aggregator's volume, or in the folder of `fedjob run`."""


class ModelSize(Answer):
    """The size of a model, from which the needs for disk and memory follow."""

    bytes: Counter
    """Size of a checkpoint, which has 4 bytes for each parameter."""
    has_halves: Bool = False
    """True if clients may hold and transfer tensors in 16 bits."""
    keeps_initial: Bool | None = None
    """True if the model of round 0 is kept, since it is the reference of the training, as for DPO."""


class Origin(Answer):
    """The checkpoint of another job that this one begins with, written before it is used."""

    job: Label
    """Name of the other job."""
    uid: Text
    """Unique id of the other job, so that a recreated job is not mistaken for it."""
    round: RoundNumber
    """Round of the model in the other job."""
    digest: Digest
    """Digest of the checkpoint."""
    path: Path | None = None
    """Path of the checkpoint if it is on the same machine; otherwise the other job's aggregator serves it."""
    columns: CsvColumns | None = None
    """The columns of that model, for the dataset `csv`."""

    @property
    def source(self) -> str:
        """The round and the job in words; on one machine, the job's run, of which there may be several."""
        parts = (self.path or "").replace("\\", "/").split("/")  # RUN/aggregator/checkpoints/FILE
        return f"round {self.round} of the " + (f"run {parts[-4]}" if len(parts) > 3 else f"job {self.job}")


class Recovery(Answer):
    """The round that began from the best model after a divergence; there is at most one."""

    round: RoundNumber
    """Number of the round."""
    base: CommittedModel
    """The best model at that time."""
    learning_rate_factor: Number = 0.5
    """Factor of `training.learningRate` from this round on."""


class Divergence(Answer):
    """State of the detection of divergence."""

    metric: Text | None = None
    """Name of the loss that is watched."""
    first_loss: Number | None = None
    """Its first value."""
    last_loss: Number | None = None
    """Its newest value, if that is finite."""
    lowest_loss: Number | None = None
    """Lowest loss so far."""
    rounds: NumClients = 0
    """Losses in a row that were too high. Three are a divergence."""
    recovery: Recovery | None = None
    """The round that began from the best model, if any."""


class KeptVolume(Answer):
    """The volume of an earlier job, which this one continues."""

    claims: tuple[Text, ...] = Field(min_length=1, max_length=7)
    """PersistentVolumeClaim of each aggregator."""
    job: Label
    """Name of the first job on the volume."""
    job_uid: Identifier
    """Unique id of that job."""
    round: RoundNumber | None = None
    """Last round that was found on the volume; absent until the round log has been read."""
    recovery: Recovery | None = None
    """The earlier job's recovery from a divergence."""
    restart: Restart | None = None
    """The first job's last correction, on which the names of its claims and its clients' states depend."""


class Serving(Answer):
    """The model servers of a complete job."""

    replicas: Annotated[int, Whole(0, 100)]
    """Requested number of model servers."""
    service: Text
    """Name of the Service and the Deployment."""
    model: CommittedModel
    """The served model: the best, or without an objective the newest."""


class TrainingEnd(Answer):
    """The end of a training whose results are not written yet."""

    reason: Text
    """Reason with which the job will be Complete."""
    message: Text
    """Message with which the job will be Complete."""
    ended_at: Time
    """Time at which the training ended."""


class ResultsStatus(Answer):
    """The folder of the job's results, and the progress of writing them."""

    state: ResultsState
    """Checking (a pod tests the destination), Pending (the training has not ended), Writing or Written."""
    url: Path | None = None
    """The job's folder in the object store."""
    claim_name: Text | None = None
    """The PersistentVolumeClaim."""
    path: Path | None = None
    """The job's folder on that claim."""
    spec_digest: Digest
    """Digest of the `spec.results` that this status describes."""
    ordinal: Annotated[int, Whole(0, MAX_RESULTS_ORDINAL)] = 0
    """Last number of the name of the pod that checks or writes. No other pod counts."""
    failures: Counter = 0
    """Number of pods in a row that have failed."""
    problem: Text | None = None
    """Cause of the last of these failures."""
    retry_at: Time | None = None
    """Earliest start of the next pod."""
    training_end: TrainingEnd | None = None
    """While Writing: how the training has ended."""
