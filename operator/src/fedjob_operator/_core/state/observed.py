"""Observed state of a job's pods and programs: frozen views that adapters create and the decision reads.

A pod runs one program: it is a Kubernetes pod, or a process of ``fedjob run``. A host is a pod with several clients.
A member is a client that a site starts itself. In a secure sum, each pod or member is a party that masks its input, and
the roster lists the parties. Read `Observed`, at the end, first.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from signal import Signals
from typing import Final, Self

from fedjob_operator._api.status_models import Origin
from fedjob_operator._api.volumes import VolumeRecord
from fedjob_operator._core.state.contention import Contention
from fedjob_operator._core.state.placement import Placement
from fedjob_operator._core.state.roles import PodRole as PodRole  # noqa: PLC0414 - exported
from fedjob_protocol._codes.reasons import REPORTED, Reason
from fedjob_protocol._federation.admin_api import JobView, SiteView
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._messages.client_api import ClientInfo, EvaluationState, EvaluationView
from fedjob_protocol._messages.host_api import BUSY_WITH, ClientCount
from fedjob_protocol._messages.party_api import PartyView
from fedjob_protocol._privacy.secure_api import Purpose, SumName, digest_of
from fedjob_protocol._steps.api import ClientAnswer, StepTask, StepView
from fedjob_protocol._user_code.preparation import Receipt
from fedjob_protocol.aggregator_api import AggregatorState, Member, PulseView, RoundLog, RoundView
from fedjob_protocol.config import Termination

END_OF_TIME: Final = datetime.max.replace(tzinfo=UTC)
MAX_MESSAGE: Final = 1024
"""Longest message in a status, and between programs, in characters."""


def after(moment: datetime, delay: timedelta | float) -> datetime:
    """Return the time a delay, or a number of seconds, after another; `END_OF_TIME` if it cannot be represented."""
    try:
        return moment + (delay if isinstance(delay, timedelta) else timedelta(seconds=delay))
    except OverflowError:
        return END_OF_TIME


def earliest(*moments: datetime | None) -> datetime | None:
    """Return the first of the given times, ignoring ``None``."""
    return min((moment for moment in moments if moment is not None), default=None)


class PodPhase(StrEnum):
    """Phases of a pod's life."""

    STARTING = "Starting"
    READY = "Ready"
    STOPPING = "Stopping"
    """Being deleted; its successor is created once it is gone."""
    EXITED = "Exited"


MAX_TERMINATION: Final = 8192
"""Longest `Termination` that is parsed, in characters; a kubelet keeps 4,096 bytes."""

MEMORY_REMEDY: Final = (
    "give it more, or make that client need less; on one machine, raise clientsPerPod for fewer workers"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Cause:
    """Reason why a pod ended, or does not become ready."""

    reason: Reason
    message: str
    is_disruption: bool = False
    """True if the node or the cluster has ended the pod, through no fault of the pod."""

    @classmethod
    def reported(cls, termination: str | bytes) -> Self | None:
        """Return the end that a program reported; ``None`` if that is invalid, or no reason that programs give."""
        if len(termination) > MAX_TERMINATION:
            return None
        try:
            report = Termination.model_validate_json(termination)
            reason = Reason(report.reason)
        except ValueError:
            return None
        return cls(reason=reason, message=report.message) if reason in REPORTED else None

    def during(self, termination: str) -> Self:
        """Add to the end of a host which client it was working for, if its termination log says so."""
        client = termination.strip().removeprefix(BUSY_WITH)
        is_index = client.isascii() and client.isdigit() and len(client) < 10
        if not termination.startswith(BUSY_WITH) or not is_index:
            return self
        is_killed = self.reason is Reason.OOM_KILLED or self.message.endswith("SIGKILL")
        remedy = f"; if its memory ran out, {MEMORY_REMEDY}" if is_killed else ""
        return replace(self, message=f"{self.message}; {BUSY_WITH}{client}{remedy}")

    @classmethod
    def with_code(cls, code: int) -> Self:
        """Return the end with an exit code, which is 128 + n after signal n."""
        try:
            message = f"killed by {Signals(code - 128).name}"
        except ValueError:
            message = f"exit code {code}"
        return cls(reason=Reason.CRASHED, message=message)


@dataclass(frozen=True, slots=True, kw_only=True)
class PodView:
    """One pod, or all pods of a client with several nodes."""

    role: PodRole
    index: int
    """Index of the client or of the aggregator; 0 for the evaluator."""
    ordinal: int
    """Number of pods before it with the same role and index; part of its name, so that creation is idempotent."""
    incarnation: str
    """Identity of the running program; it changes whenever the program's memory is lost."""
    phase: PodPhase
    since: datetime
    """Time of the last change of phase."""
    url: str | None = None
    """URL of the program, once ready."""
    exit: Cause | None = None
    """Once exited: the reason. For a program that is restarted in place: the reason of its last exit. While stopping:
    the disruption that deletes the pod."""
    waiting: Cause | None = None
    """Set while starting, if something blocks the pod."""
    silent_since: datetime | None = None
    """While stopping: end of the grace period, if the node has not confirmed the end of the pod."""
    is_kept: bool = False
    """While stopping: nothing runs in the pod any more, and a finalizer keeps the object."""
    has_ended: bool = False
    """While stopping: nothing runs in the pod any more."""
    was_refused: bool = False
    """Once exited: its node has started none of its containers."""
    awaits_verdict: bool = False
    """Once exited: a signal has ended it, and the kubelet may still give a reason."""
    lingers: bool = False
    """Once exited: one of its containers still runs, so it occupies its node until it is deleted."""
    failed_sidecar: str | None = None
    """Once exited: the container whose end made the pod useless, unless that is the program's."""
    pod_group: int | None = None
    """Identity of the group that a queue admits together."""
    gpus_held: int = 0
    """GPUs allocated to the pod; 0 before it is scheduled."""
    placement: Placement | None = None
    """Set for a pod that requests GPUs."""
    expects_node: bool = False
    """While unscheduled: an autoscaler is adding a node for it, or the scheduler is preempting other pods."""
    memory_limit: str | None = None
    """Memory limit of the program's container, as a quantity."""
    key_id: str | None = None
    """Fingerprint of the key that its credentials were derived from."""
    correction: int = 0
    """Number of the job's corrections at its creation."""
    relay: int | None = None
    """Index of the aggregator that passes requests on to a member; ``None``: the program is called itself."""
    nodes: tuple["PodView", ...] = ()
    """For a client with several nodes: those of its pods that exist. The other fields describe them as a whole."""
    node: int = 0
    """Number of the pod among those of its client. For them as a whole: of the one that has ended or holds them up."""
    placed_at: datetime | None = None
    """Time at which the scheduler gave it a node. For several pods: the last such time, once all exist."""
    is_half_placed: bool = False
    """While starting: some of a client's pods have a node, and others have none."""
    has_survivors: bool = False
    """While stopping: one of a client's pods is going or gone, and others have yet to be deleted."""

    @property
    def parts(self) -> tuple["PodView", ...]:
        """The single pods that this view stands for."""
        return self.nodes or (self,)


def incarnation_of(member: Member) -> str:
    """Return the identity of a member's program."""
    return f"external-{member.client}-{member.boot_id}"


@dataclass(frozen=True, slots=True, kw_only=True)
class PodLog:
    """Result of `ReadLog`."""

    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PodCheck:
    """Result of `CheckPods`."""

    generation: int
    """Generation of the spec that was checked."""
    problem: str | None = None
    """Reason to refuse a pod, with the field of the spec; ``None`` if the cluster would accept all."""
    reason: Reason = Reason.INVALID_POD_TEMPLATE
    record: VolumeRecord | None = None
    """The record of the volume that the job has taken over."""


@dataclass(frozen=True, slots=True, kw_only=True)
class OriginSeen:
    """Result of `FindOrigin`: the checkpoint of another job that this job begins with."""

    attempt: int
    """Attempt at round 0 that the search was for."""
    origin: Origin | None = None
    """The checkpoint; ``None`` if there is none."""
    message: str = ""
    """Reason why there is none."""
    is_final: bool = False
    """True if there will never be one."""
    url: str | None = None
    """URL of the other job's aggregator."""
    token: str | None = field(default=None, repr=False)
    """Credential for this one model."""
    authority: str | None = None
    """Certificate of the other job's authority."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelServersSeen:
    """Result of `ServeModel`: the replicas that were requested last, and when."""

    replicas: int
    at: datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class SharedReport:
    """Result of `ShareReport`."""

    problem: str | None = None
    """Reason why the sites get none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HubSeen:
    """The last answers of a federation's hub."""

    sites: tuple[SiteView, ...] | None = None
    project_sites: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The sites of each project that has not ended."""
    job: JobView | None = None
    announced: object = None
    """The `Announce` that `job` answers."""
    report: SharedReport | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplicaSeen:
    """The last answers of one aggregator."""

    state: AggregatorState
    round: RoundView | None = None
    """Newest view of a round that is not held."""
    held: RoundView | None = None
    """Newest view of a held round: one that has begun while the round before is evaluated."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ProgressSeen:
    """The result of a `ReadProgress`."""

    due: datetime
    view: StepView | None
    """``None`` if the call has failed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CallFailure:
    """Failure of the last call with some key. Further calls wait for the back-off of the reconcile loop."""

    code: str | None
    """Error code of the answer, a member of `_codes.errors.ErrorCode`; ``None`` if there was no answer."""
    message: str
    since: datetime
    """Time of the first failure in a row."""
    incarnation: str | None = None
    """The called program, if it was a call."""
    round: int | None = None
    """The round that the call was about, if any."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Exchange:
    """One question to the clients."""

    purpose: Purpose
    round: int
    question: str | None = None
    """Digest of the question and its model; ``None`` for a secure sum, of which a purpose has one per round."""

    @classmethod
    def of(cls, task: StepTask) -> Self:
        """Return the exchange that a request belongs to."""
        is_secure_sum = bool(task.masked_attempt)
        asked = None if task.purpose is Purpose.EVALUATION else task.question  # each group has its own batch size
        question = None if is_secure_sum else digest_of("question", task.base, asked)
        return cls(purpose=task.purpose, round=task.round, question=question)


@dataclass(frozen=True, slots=True, kw_only=True)
class Reply:
    """All that one client has answered in an exchange."""

    task: StepTask | None = None
    """The request; ``None`` in the secure sum of a round."""
    incarnation: str
    attempt: int | None = None
    """The attempt at a secure sum that this reply belongs to."""
    answer: ClientAnswer | None = None
    party: PartyView | None = None
    """A pod's answers in a secure sum, which are kept with its first client."""
    roster_size: int = 0
    """The number of parties in the roster that this party has masked for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Direction:
    """Decisions of a program that directs a local job round by round, such as the server of a Flower app."""

    round: int = 0
    """The last round that may begin."""
    participants: tuple[int, ...] = ()
    evaluators: tuple[int, ...] = ()
    """Clients that evaluate the model of that round."""
    min_reports: int | None = None
    """The quorum of the round, in place of ``roundPolicy.minReports``."""
    reported: int = 0
    """The round that `metrics` belong to. A round ends only with them."""
    metrics: Mapping[str, float] = field(default_factory=dict)
    has_ended: bool = False
    """True if no further round will follow."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """Everything that a decision depends on besides the resource and the platform."""

    began_at: datetime | None = None
    """Time at which this process began to observe the job; ``None`` if that does not matter."""
    continued_at: datetime | None = None
    """Last time at which this process went on after it had stood still, or after its clock had jumped."""
    has_rival: bool = False
    """True if another operator drives the job, too."""
    is_stopped: bool = False
    """True if the job was asked to end."""
    direction: Direction | None = None
    pods: tuple[PodView, ...] = ()
    others_lack_room: bool = False
    """True if a pod of any job waits for resources that others hold."""
    contention: Contention | None = None
    """Set while the job lacks GPUs: whether it and other such jobs give way to each other."""
    replicas: Mapping[str, ReplicaSeen] = field(default_factory=dict)
    """Answers of the aggregators by incarnation."""
    infos: Mapping[str, ClientInfo] = field(default_factory=dict)
    """The self-description of each client or evaluator, by incarnation. Members have none until they accept the job."""
    rechecked: frozenset[str] = frozenset()
    """Incarnations of clients that have told their device a second time."""
    accepted: Mapping[int, str] = field(default_factory=dict)
    """Key of the last accepted task by client index; after a restart of the operator, tasks are sent again."""
    progress: Mapping[str, ProgressSeen] = field(default_factory=dict)
    """The newest readings of the clients' progress, by incarnation."""
    replies: Mapping[Exchange, Mapping[tuple[PodRole, int], Reply]] = field(default_factory=dict)
    """The exchanges of the newest round that has any, each by role and index of a client."""
    counts: Mapping[str, Mapping[int, ClientCount]] = field(default_factory=dict)
    """By incarnation of a host: its clients that were selected so far."""
    logs: Mapping[str, str] = field(default_factory=dict)
    """Last lines of lingering pods, by incarnation."""
    receipts: Mapping[str, Receipt] = field(default_factory=dict)
    """The last answer to `ReadReceipt`, by incarnation."""
    pod_check: PodCheck | None = None
    round_log: Mapping[str, RoundLog] = field(default_factory=dict)
    """The last answer to `ReadRounds`, by its key."""
    origin: OriginSeen | None = None
    analysis: JobScope | None = None
    """The scope that a federation's sites approve, once all its parts are known. The reconcile loop builds it."""
    hub: HubSeen = field(default_factory=HubSeen)
    model_wanted_at: datetime | None = None
    """Last time at which another job requested this job's model."""
    model_servers: ModelServersSeen | None = None
    members: Mapping[int, Member] | None = None
    """The members by index; ``None`` until the aggregator has listed them."""
    pulses: Mapping[tuple[int, str], PulseView] = field(default_factory=dict)
    """The signs of life that the aggregator has heard, by client and run."""
    directed: Mapping[str, str] = field(default_factory=dict)
    """The occasion of the last `DirectPulse` that each incarnation has answered."""
    roll: Mapping[str, tuple[SumName, datetime]] = field(default_factory=dict)
    """Sum and time of the last `CallRoll` that each incarnation has answered."""
    dismissed: frozenset[str] = frozenset()
    """Incarnations of clients that were notified that the job is over, or continues without them."""
    replaced: Mapping[int, int] = field(default_factory=dict)
    """Requested number of replacements by client index."""
    failures: Mapping[str, CallFailure] = field(default_factory=dict)
    """By `Action.key`: actions whose last attempt failed."""

    def _evaluations(self, role: PodRole) -> dict[int, EvaluationView]:
        """Return the newest evaluations without masks, by index."""
        views: dict[int, EvaluationView] = {}
        for exchange, replies in self.replies.items():
            is_secure_sum = exchange.question is None
            if exchange.purpose is not Purpose.EVALUATION or is_secure_sum:
                continue
            for (sender_role, index), reply in replies.items():
                if sender_role is not role or reply.task is None or reply.answer is None:
                    continue
                view = reply.answer.value
                if not view:
                    view = EvaluationView(base=reply.task.base, state=EvaluationState.FAILED, **dict(reply.answer))
                views[index] = view
        return views

    @property
    def evaluation(self) -> EvaluationView | None:
        """Last answer of the evaluator."""
        return self._evaluations(PodRole.EVALUATOR).get(0)

    @property
    def client_evaluations(self) -> dict[int, EvaluationView]:
        """Last evaluation by client index."""
        return self._evaluations(PodRole.CLIENT)
