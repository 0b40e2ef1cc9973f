"""Actions that a decision can ask for: a closed union of idempotent steps.

Pods are created under deterministic names, and all HTTP calls are idempotent by protocol, so performing an action twice
is harmless. An action is not started while another one with the same key is running.

Keys tell programs apart by incarnation, the identity of one run of a program. A term is a number that increases when
another operator or another leading aggregator takes over. A member is a client that a site starts itself, and calls to
it go through an aggregator. A host is a pod with several clients. The hub is the server of a federation of sites.
"""

from dataclasses import dataclass, field
from datetime import datetime
from typing import ClassVar

from typing_extensions import override

from fedjob_operator._api.spec import JobCheckpoint
from fedjob_operator._api.status_models import Origin
from fedjob_operator._core.state.observed import PodRole, PodView
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._federation.jobs import JobState
from fedjob_protocol._messages.client_api import Dismissal
from fedjob_protocol._messages.host_api import CountRequest
from fedjob_protocol._messages.party_api import RevealTask, RosterTask
from fedjob_protocol._messages.pulse import PulseTarget
from fedjob_protocol._messages.registration import ExternalGroups
from fedjob_protocol._privacy.credentials import pod_holder
from fedjob_protocol._privacy.secure_api import Seeds, SumName
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import EvaluationReport, FailureReport, Leadership, RoundSpec
from fedjob_protocol.config import ClientConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class _Keyed:
    """Base of all actions."""

    KEY: ClassVar[str]
    """Format of the key: the kind of action, and the attributes that tell it from others. ``{0}`` is the action."""

    @property
    def key(self) -> str:
        """Identity of the action."""
        return self.KEY.format(self)


@dataclass(frozen=True, slots=True, kw_only=True)
class CreatePod(_Keyed):
    """Create a pod, or all pods of a client with several nodes, unless they exist."""

    KEY = "create/{0.role}/{0.index}/{0.ordinal}"
    role: PodRole
    index: int
    ordinal: int
    pod_group: int | None = None
    """Identity of the group that a queue admits together."""
    follows_refusals: bool = False
    """True if nodes have refused all pods before it, so that it is the first to run."""
    aggregator_url: str | None = None
    """For the pod that writes the results: the aggregator that it reads them from."""
    bundle_url: str | None = None
    """A pod that has the job's bundle."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DeletePod(_Keyed):
    """Delete a pod, or all pods of a client with several nodes, if they exist."""

    KEY = "delete/{0.pod.role}/{0.pod.index}/{0.pod.ordinal}"
    pod: PodView


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadLog(_Keyed):
    """Read the end of the log of a pod that has failed."""

    KEY = "log/{0.pod.incarnation}"
    pod: PodView


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckPods(_Keyed):
    """Ask the cluster in a dry run whether it would accept the pods of a spec, and get a kept volume for them."""

    KEY = "check/{0.generation}"
    generation: int


@dataclass(frozen=True, slots=True, kw_only=True)
class DeleteJob(_Keyed):
    """Delete the job, whose time to live is over."""

    KEY = "delete-job"


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeModel(_Keyed):
    """Create, scale or remove a complete job's model servers."""

    KEY = "serve/{0.replicas}"
    replicas: int


@dataclass(frozen=True, slots=True, kw_only=True)
class FindOrigin(_Keyed):
    """Find the checkpoint of another job that this job begins with, and the URL that serves it."""

    KEY = "origin/{0.attempt}"
    ask: JobCheckpoint
    """Checkpoint in the spec."""
    attempt: int
    """Attempt at round 0 that needs the URL; 0 before there is one."""
    origin: Origin | None
    """Result of an earlier search; only the same checkpoint is accepted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Call(_Keyed):
    """Base of the HTTP calls."""

    pod: PodView
    """The called pod."""

    @property
    def holder(self) -> str:
        """Name under which the called pod has its credential. For a member, the aggregator that relays is called."""
        pod = self.pod
        if pod.relay is not None:
            return pod_holder(PodRole.AGGREGATOR, pod.relay)
        return pod_holder(pod.role, pod.index)


@dataclass(frozen=True, slots=True, kw_only=True)
class FetchInfo(Call):
    """Read a client's ``/v1/info``."""

    KEY = "info/{0.pod.role}/{0.pod.index}/{0.pod.incarnation}"
    is_recheck: bool = False
    """True if only the device is of interest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DirectPulse(Call):
    """Tell a pod where to send its sign of life."""

    KEY = "pulse/{0.pod.incarnation}/{0.occasion}"
    target: PulseTarget
    occasion: str
    """Changes when the pod has to be told again: with the aggregator, and when its pulse has stopped."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CallRoll(Call):
    """Ask a party of a secure sum whether it is still there, just before the seal."""

    KEY = "roll/{0.pod.incarnation}"
    sum: SumName
    at: datetime


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfigureClient(Call):
    """Send the job to a member. The reconcile loop fills in `config`."""

    KEY = "configure/{0.pod.index}/{0.pod.incarnation}"
    config: ClientConfig | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Dismiss(Call):
    """Notify a client that the job is finished or continues without it."""

    KEY = "turn-away/{0.pod.incarnation}"
    notice: Dismissal
    may_repeat: bool = False
    """True if a member that still fetches the final model is asked again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadState(Call):
    """Read the aggregator's ``/v1/state``."""

    KEY = "state/{0.pod.incarnation}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadReceipt(Call):
    """Ask the pod that prepares the code for the description of its bundle."""

    KEY = "receipt/{0.pod.incarnation}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadRounds(Call):
    """Read a page of the aggregator's round log."""

    KEY = "rounds/{0.pod.incarnation}/{0.since}"
    since: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ListReplaced(Call):
    """List the members, and the clients that are to be replaced."""

    KEY = "replaced/{0.pod.incarnation}/{0.is_urgent:d}"
    groups: ExternalGroups | None = None
    """The external groups, if their members have names: some may have been added."""
    is_urgent: bool = False
    """True while members are about to register; the call is then repeated without the usual pause."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Appoint(Call):
    """Tell one of several aggregators which one leads, or that an election is under way."""

    KEY = "appoint/{0.pod.incarnation}/{0.leadership.term}/{0.leadership.leader}/{0.leadership.leader_boot_id}"
    leadership: Leadership


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenRound(Call):
    """Open a round, release a held one, or pass the current term to an open one."""

    KEY = "open/{0.pod.incarnation}/{0.round}/{0.spec.term}/{0.spec.attempt}/{0.spec.is_held:d}"
    round: int
    spec: RoundSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchRound(Call):
    """Long-poll a round until it closes, or some seconds have passed."""

    KEY = "watch/{0.pod.incarnation}/{0.round}/{0.attempt}{0.phase}"
    round: int
    attempt: int
    settled: int | None = None
    """Return also when the number of participants that have reported or failed differs from this one."""
    phase: str = ""
    """With secure aggregation: the round's state as last seen, such as Masking. Each state has its own watch."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StartTask(Call):
    """Send a client its task of a round, or a host those of its participants."""

    round: int
    task: StepTask
    revision: int = 0
    """Changes within an attempt when a host's share of the participants may have grown."""

    @property
    @override
    def key(self) -> str:
        target = self.task.destination
        assert target is not None  # the task of a round always says where to upload
        return task_key(self.pod, self.round, target.term, target.attempt, target.boot_id, self.revision)


def task_key(client: PodView, round_number: int, term: int, attempt: int, boot_id: str, revision: int = 0) -> str:
    """Return the key of `StartTask`."""
    return f"task/{client.index}/{client.incarnation}/{round_number}/{term}/{attempt}/{boot_id}/{revision}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadProgress(Call):
    """Read the state of a pod's task of a round. It is not repeated if it fails."""

    KEY = "progress/{0.pod.incarnation}"
    round: int
    due: datetime
    """Time at which the reading became due, which tells it from earlier ones."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReportFailure(Call):
    """Report to the aggregator that a client will not send an update."""

    KEY = "failure/{0.pod.incarnation}/{0.client}/{0.round}/{0.report.term}/{0.report.attempt}"
    client: int
    round: int
    report: FailureReport


@dataclass(frozen=True, slots=True, kw_only=True)
class AskClients(Call):
    """Ask the clients of a pod, or the evaluator, for their answers to a statistic, and wait some seconds for them."""

    task: StepTask

    @property
    @override
    def key(self) -> str:
        # The URL changes when the aggregator restarts, and the last call may be stuck on the old one.
        task = self.task
        url = task.origin and task.origin.model_url
        return f"ask/{self.pod.incarnation}/{task.purpose}/{task.round}/{task.masked_attempt or task.repeats}/{url}"


@dataclass(frozen=True, slots=True, kw_only=True)
class CountExamples(Call):
    """Ask a host for the numbers of examples of some clients."""

    KEY = "count/{0.pod.incarnation}/{0.request.is_ahead}"
    request: CountRequest


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordEvaluation(Call):
    """Send the evaluation of a round to the aggregator, which completes the record."""

    KEY = "record/{0.pod.incarnation}/{0.round}/{0.evaluation.term}"
    round: int
    evaluation: EvaluationReport


@dataclass(frozen=True, slots=True, kw_only=True)
class AskParty(Call):
    """Ask a party of a secure sum to mask its input, or for its seed."""

    KEY = "party/{0.pod.incarnation}/{0.sum.purpose}/{0.sum.round}/{0.sum.attempt}/{0.task.__class__.__name__}"
    sum: SumName
    task: RosterTask | RevealTask


@dataclass(frozen=True, slots=True, kw_only=True)
class SendSeeds(Call):
    """Send the aggregator the seeds of a secure sum, with which it commits."""

    KEY = "seeds/{0.pod.incarnation}/{0.round}/{0.seeds.term}/{0.seeds.attempt}"
    round: int
    seeds: Seeds


@dataclass(frozen=True, slots=True, kw_only=True)
class ListSites(_Keyed):
    """Ask the hub for the sites of the federation."""

    KEY = "sites"


@dataclass(frozen=True, slots=True, kw_only=True)
class Announce(_Keyed):
    """Tell the hub the state of the job, which renews its lease. It replaces a running call that differs from it."""

    KEY = "announce"
    term: int
    analysis: JobScope
    """All that the job may ask of a site, which each site has to approve."""
    state: JobState
    message: str = ""
    aggregator: str | None = None
    """URL of the aggregator that leads, or that serves the model of a complete job."""
    seen: str | None = field(default=None, compare=False)
    """Tag of the hub's last answer. With it, the call is a long poll that waits for a different answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareReport(_Keyed):
    """Build the report of a complete job, and upload it to the hub."""

    KEY = "share-report/{0.aggregator.incarnation}"
    aggregator: PodView


HubCall = ListSites | Announce | ShareReport
AnyCall = (
    FetchInfo
    | DirectPulse
    | CallRoll
    | ConfigureClient
    | Dismiss
    | ReadState
    | ReadReceipt
    | ReadRounds
    | ListReplaced
    | Appoint
    | OpenRound
    | WatchRound
    | StartTask
    | ReadProgress
    | ReportFailure
    | AskClients
    | CountExamples
    | RecordEvaluation
    | AskParty
    | SendSeeds
)
Action = CreatePod | DeletePod | ReadLog | CheckPods | DeleteJob | FindOrigin | ServeModel | HubCall | AnyCall
"""All actions."""
