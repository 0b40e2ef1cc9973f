"""The part of the status that describes a job's pods: their images and code, their start, and their failures."""

from typing import Annotated, Literal

from pydantic import Field

from fedjob_operator._api.types import (
    MAX_CLIENTS,
    MAX_ROUNDS,
    Bool,
    Counter,
    Digest,
    Index,
    Label,
    NumClients,
    RoundNumber,
    Text,
    Time,
)
from fedjob_protocol._user_code.packages.lock import MAX_LOCK
from fedjob_protocol.config import ScriptArguments
from fedjob_protocol.wire import Amount, Answer, Whole, is_absent

MAX_ENDED_PODS = 1000
MAX_STOPPED_PODS = 5
MAX_RESULTS_ORDINAL = 999_999
MAX_LOG = 16_384
"""Longest log in `status.endedPods`, in characters."""
MAX_EXPLAINED = 10
"""Entries with a message; further ones have none, so that the object stays small."""


class ReplacedClient(Answer):
    """A client whose running pod was replaced, such as by `DELETE /v1/clients/{client}`."""

    index: Index
    """Index of the client."""
    generation: Counter
    """Number of requested replacements."""
    first_ordinal: Counter
    """Lowest ordinal, the last number of a pod's name, that counts; earlier pods are deleted."""


class EndedPod(Answer):
    """A failed pod that is deleted because a container in it, or another pod of its client, kept running."""

    role: Literal["client", "evaluator"]
    """Role of the pod."""
    index: Index
    """Index of the client; 0 for the evaluator."""
    ordinal: Annotated[int, Whole(0, 1_000_000)]
    """Last number of the pod's name."""
    uid: Text
    """Unique id of the program that ran in the pod."""
    ended_at: Time
    """Time of the failure."""
    reason: Text
    """Machine-readable reason in CamelCase."""
    message: Text
    """Human-readable explanation."""
    node: Annotated[int, Whole(1, 63)] | None = Field(default=None, exclude_if=is_absent)
    """Number of the client's further node that failed."""
    is_disruption: Bool | None = Field(default=None, exclude_if=is_absent)
    """True if the cluster has ended the pod."""
    container: Text | None = None
    """Name of the sidecar that failed; unset if the client did."""
    log: str | None = Field(default=None, max_length=MAX_LOG)
    """End of the failed container's log; only for the three latest failed pods."""


class StoppedPod(Answer):
    """A pod that has failed, or that was stopped or refused. In a run on one machine, it is a process."""

    role: Literal["aggregator", "client", "evaluator"]
    """Role of the pod."""
    index: Index
    """Index of the client or the aggregator; 0 for the evaluator."""
    ordinal: Annotated[int, Whole(0, 1_000_000)]
    """Last number of the pod's name."""
    stopped_at: Time
    """Time of the stop."""
    reason: Text
    """Machine-readable reason in CamelCase."""
    message: Text
    """Human-readable explanation."""
    is_failure: Bool
    """True if the pod was at fault, for example by exceeding its limits; false if its node or the cluster was."""


class PodTally(Answer):
    """The failures and disruptions of some programs' pods. Without an entry, each earlier pod counts as a failure."""

    role: Literal["aggregator", "client", "evaluator"]
    """Role of the pods."""
    indices: tuple[Index, ...] = Field(max_length=MAX_CLIENTS)
    """Indices of the programs that have this tally, ascending."""
    ordinal: Annotated[int, Whole(0, 1_000_001)] | None = None
    """Lowest ordinal, the last number of a pod's name, that the tally does not cover."""
    failures: Annotated[int, Whole(0, 1_000_001)] | None = None
    """Number of pods below that ordinal that count towards backoffLimit."""
    disruptions: Annotated[int, Whole(0, 1000)] | None = None
    """Number of pods in a row that the cluster has ended. The pause before the next pod grows with it."""
    disrupted_at: Time | None = None
    """Time of the last disruption; unset once a new pod is ready at the start of an attempt."""
    disrupted_pod: Text | None = None
    """End of that pod's unique id."""
    is_unused: Bool | None = None
    """True if nodes have refused all pods below that ordinal, so that the program has never run."""


class HalfPlaced(Answer):
    """A client with several nodes whose pods were deleted, since only some of them were scheduled."""

    index: Index
    """Index of the client."""
    uid: Text
    """Identity of those pods."""
    count: Counter
    """Number of such releases in a row. The pause grows with it."""
    retry_at: Time
    """Time at which the client gets new pods."""
    reason: Text
    """Machine-readable reason why a pod was not scheduled, in CamelCase."""
    message: Text
    """Human-readable explanation."""


class SilentClient(Answer):
    """A client that gives no sign of life."""

    client: Index
    """Index of the client. A worker is listed with its first client."""
    since: Time
    """Time of its last sign of life."""
    run: str = Field(default="", max_length=16)
    """Fingerprint of its process. The entry ends when another one takes its place."""
    left_out: bool = Field(default=False, exclude_if=is_absent)
    """True while the job goes on without it."""
    message: str | None = Field(default=None, max_length=512, exclude_if=is_absent)
    """The client's name, why the job does not leave it out, and the remedy."""


class Clients(Answer):
    """State of the clients."""

    desired: NumClients = 0
    """Number of clients in the spec."""
    ready: NumClients = 0
    """Number of clients that are ready to train."""
    lost: NumClients = 0
    """Number of lost clients, whose pods failed more often than backoffLimit."""
    lost_indices: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of the lost clients, ascending. They are not selected."""
    late_indices: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """With lateJoiners Refuse: indices of the clients that were not ready at the start, ascending. They have no pods
    and are not selected."""
    replaced: tuple[ReplacedClient, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Clients whose running pods were replaced, by index."""
    overdue: tuple[Index, ...] = Field(default=(), max_length=MAX_CLIENTS)
    """Indices of clients that missed the last deadline. After two in a row, a client is replaced."""
    silent: tuple[SilentClient, ...] | None = Field(default=None, max_length=MAX_CLIENTS, exclude_if=is_absent)
    """Clients that give no sign of life, by index."""


class LayoutEntry(Answer):
    """A range of client indices of a group."""

    group: Label
    """Name of the group."""
    first: Index
    """Index of its first client."""
    count: NumClients
    """Number of indices reserved for the group."""
    since: RoundNumber | None = Field(default=None, exclude_if=is_absent)
    """For clients that an edit has added: their first round."""
    first_args: ScriptArguments | None = Field(default=None, exclude_if=lambda args: args is None)
    """If the group's `args` were edited: those with which these clients began."""


class Startup(Answer):
    """The current attempt to start the job."""

    attempt: Amount = 1
    """Number of the attempt."""
    began_at: Time
    """Start of the attempt; startupDeadlineSeconds count from here."""
    retry_at: Time | None = None
    """Start of the next attempt; set after an attempt took too long."""


class Gpus(Answer):
    """Number of GPUs."""

    requested: Counter = 0
    """Requested GPUs; with clientPods PerRound, of the pods that are needed now."""
    held: Counter = 0
    """GPUs of scheduled pods."""
    waiting: Counter = 0
    """GPUs of pods that are not scheduled yet."""


class StandbyStatus(Answer):
    """A standby, as reported by the leader."""

    name: Text
    """Name, such as aggregator-1."""
    committed: Annotated[int, Whole(-1, MAX_ROUNDS)] = -1
    """Newest round that it holds; -1 if there is none."""
    silent_since: Time | None = None
    """Time of the last heartbeat, if that is too long ago."""


class AggregatorStatus(Answer):
    """State of the aggregators."""

    leader: Text | None = None
    """Name of the leading aggregator's pod."""
    uid: Text | None = None
    """Identity of the leader's running program."""
    boot_id: Text | None = None
    """With standbys: boot id of the leader elected in this term; unset during an election."""
    replicas: Annotated[int, Whole(0, 7)] = 0
    """Number of ready aggregators."""
    standbys: tuple[StandbyStatus, ...] = Field(default=(), max_length=6)
    """The standbys, as reported by the leader."""


class Images(Answer):
    """Images that are fixed when the job is accepted."""

    client: Text | None = None
    """Default image of the clients."""
    client_torch: Text | None = None
    """Default image of the clients whose code needs PyTorch."""
    client_torch_cpu: Text | None = None
    """Default image of the clients that need PyTorch and get no GPU. If it is absent, they have that of clientTorch."""
    client_gpu: Text | None = Field(default=None, exclude_if=is_absent)
    """Default image of the clients with GPUs."""
    client_fake_gpu: Text | None = None
    """Default image of the clients that need PyTorch, if all pods with GPUs have device CPU."""
    aggregator: Text | None = None
    """Image of the aggregator."""
    code: Text | None = Field(default=None, exclude_if=is_absent)
    """Image of the containers that fetch the code."""
    protocol: Amount = 1
    """The protocol that these images speak. An operator with another one replaces them, and the job's pods."""
    earlier: tuple[Text, ...] | None = Field(default=None, max_length=64)
    """The images that the job had before such upgrades."""


class CodeStatus(Answer):
    """The preparation of the code by a pod without GPUs, and its result."""

    is_prepared: Bool = False
    """True once the bundle of code and packages is made."""
    digest: Digest | None = None
    """SHA-256 of the bundle, which every pod of the job gets."""
    bytes: Counter | None = None
    """Size of the bundle."""
    is_stored: Bool = False
    """True once an aggregator has the bundle on its volume. The job then needs neither repository nor index."""
    architecture: Text | None = None
    """If the bundle has packages: the `kubernetes.io/arch` of the nodes that they fit."""
    lock: str | None = Field(default=None, max_length=MAX_LOCK)
    """With `code.requirements`: the packages that each pod adds to its image, with versions and hashes, in pip's
    format."""
    notes: Text | None = None
    """The message of the warning CodeIncomplete."""
    inputs_digest: Digest
    """Digest of the parts of the spec, and of the images, that this status describes."""
    ordinal: Annotated[int, Whole(0, MAX_RESULTS_ORDINAL)] = 0
    """Last number of the name of the pod. No other pod counts."""
    failures: Counter = 0
    """Number of pods in a row that have failed."""
    reason: Text | None = None
    """Reason of the last of these failures."""
    problem: Text | None = None
    """Its message."""
    retry_at: Time | None = None
    """Earliest start of the next pod."""


class Correction(Answer):
    """The last replacement of all pods after an edit."""

    number: Amount
    """Number of replacements so far. The pods that follow this one have it as their label `fedjob.dev/correction`."""
    is_pending: Bool = False
    """True until the earlier pods are gone."""
