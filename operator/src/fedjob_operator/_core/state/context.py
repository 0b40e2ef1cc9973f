"""The input that the parts of a decision share, and the result that each of them returns.

The operator decides on a job in passes. Each pass creates one `Context`: the job, the observed state, the time, the
operator's settings (`Platform`), and later the plan for the pods (`PodPlan`). A part returns a `Step`: the new status,
the actions to perform, and when to decide again.

A slot is a role and an index, such as client 3. A member is a client that a site starts itself, and a host is a pod
with several clients. On-demand pods exist only while their clients have work. Of several aggregators, one is the leader
and the others are standbys; each election raises the job's term. An incarnation, or boot, is one run of a program.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import Final, Self

from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.actions import Action
from fedjob_operator._core.state.clients import PodSlot
from fedjob_operator._core.state.contention import Contender
from fedjob_operator._core.state.inventory import Inventory, NotReady, SlotState, newest_aggregator
from fedjob_operator._core.state.observed import Observed, PodPhase, PodView
from fedjob_protocol.aggregator_api import AggregatorState, ReplicaRole, RoundView


@dataclass(frozen=True, slots=True, kw_only=True)
class PodPlan:
    """The pods of a job that trains: their state, and the actions that create and delete them."""

    actions: tuple[Action, ...] = ()
    wake_at: datetime | None = None
    """Time of the next replacement."""
    inventory: Inventory = field(default_factory=dict)
    slots: frozenset[PodSlot] = frozenset()
    """Slots that have, or get, a pod now."""
    not_ready: Mapping[PodSlot, NotReady] = field(default_factory=dict)
    """For each pod that the job waits for, the reason why it is not ready."""
    aggregator: PodView | None = None
    """Newest pod of the aggregator; with standbys, of the elected leader."""
    aggregators: Mapping[int, PodView] = field(default_factory=dict)
    """Newest pod of each aggregator."""
    evaluator: SlotState | None = None
    wanted: tuple[int, ...] = ()
    """The clients that the spec asks for at present."""
    clients: Mapping[int, PodView] = field(default_factory=dict)
    """Newest pod of each client. That of a host has the index of its first client."""
    ready: frozenset[int] = frozenset()
    """Clients that are ready to train."""
    lost: frozenset[int] = frozenset()
    """Clients whose pods failed more often than ``backoffLimit`` allows."""
    displaced: frozenset[int] = frozenset()
    """Clients that have lost a pod to the cluster, and had no new one at the start of the current attempt."""
    needed: frozenset[int] = frozenset()
    """Clients that the job waits for; with on-demand pods, only those whose turn it is."""
    queued: frozenset[int] = frozenset()
    """With on-demand pods: needed clients whose pods wait for resources that others hold."""
    released_until: datetime | None = None
    """Set while the clients have no pods because the job waited too long for some of them."""
    disconnected: frozenset[int] = frozenset()
    """Members that are known to be disconnected."""
    joining: frozenset[int] = frozenset()
    """Members that registered, but are not ready; they are not selected."""
    left_out: frozenset[int] = frozenset()
    """Silent clients that the job goes on without."""

    def programs(self) -> list[PodView]:
        """Return the ready pods of clients in order, a host once, and then the evaluator's pod."""
        pods = [pod for index, pod in self.clients.items() if index == pod.index and index in self.ready]
        if self.evaluator and self.evaluator.pod:
            pods.append(self.evaluator.pod)
        return pods


@dataclass(frozen=True, slots=True, kw_only=True)
class Platform:
    """Settings of the operator that decisions depend on; the same for all its jobs."""

    images: Images | None = None
    """Default images of clients and aggregator; ``None`` if programs do not run in containers."""
    looks_after_finished: bool = False
    """Serve the models of finished jobs, and delete jobs after their time to live."""
    key_id: str | None = None
    """Fingerprint of the key that pods' credentials are derived from; ``None`` if it never changes."""
    progress_seconds: float = 5.0
    """Minimum interval between status writes that only update counts, messages and the like."""
    startup_attempts: int | None = None
    """Attempts at starting a job before it fails; ``None`` is no limit."""
    retry_seconds: tuple[float, ...] = (10.0, 60.0)
    """Pauses before a failed trainer or data set is tried again; the last one repeats."""
    fails_at_once: bool = False
    """Fail a job that needs all clients at the first exception of a trainer or data before round 1 is committed."""
    kept_pods: int = 0
    """Failed pods of a job that are kept for their logs."""
    jobs: JobSettings = field(default_factory=JobSettings)
    """Defaults and limits of all jobs."""

    @property
    def patience(self) -> timedelta:
        """Time after which a failing trainer or data set counts as a permanent failure."""
        return timedelta(seconds=sum(self.retry_seconds))

    @property
    def has_containers(self) -> bool:
        """True if programs run in containers, which have images and GPU limits."""
        return self.images is not None

    def retry_pause(self, retries: int) -> timedelta:
        """Return the pause before a trainer or data set is tried again, given the number of earlier retries."""
        return timedelta(seconds=self.retry_seconds[min(retries, len(self.retry_seconds) - 1)])


LOCAL: Final = Platform(progress_seconds=0.1, startup_attempts=3, retry_seconds=(0.5, 1.0))
"""Processes of this machine, with short pauses: a person waits for the command to end."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Context:
    """Everything that a decision depends on."""

    job: FederatedJob
    seen: Observed
    now: datetime
    platform: Platform
    pods: PodPlan = field(default_factory=PodPlan)
    """Empty until the pods are planned."""

    @property
    def spec(self) -> FederatedJobSpec:
        """The spec of the job."""
        return self.job.spec

    @property
    def status(self) -> FederatedJobStatus:
        """The status of the job as it was written last."""
        return self.job.status

    @property
    def aggregator(self) -> PodView | None:
        """The pod of the aggregator or leader, if it is ready."""
        pod = self.pods.aggregator
        return pod if pod and pod.phase is PodPhase.READY else None

    @property
    def leader(self) -> PodView:
        """The pod of the aggregator that runs the rounds. Use it only if `state` is not ``None``."""
        assert self.aggregator is not None
        return self.aggregator

    @property
    def has_standbys(self) -> bool:
        """True if the job has several aggregators."""
        return self.spec.aggregator.replicas > 1

    @property
    def state(self) -> AggregatorState | None:
        """State of the running aggregator; with standbys, of the leader once it leads in the current term."""
        answers = self.seen.replicas.get(self.aggregator.incarnation) if self.aggregator else None
        if answers is None:
            return None
        if self.has_standbys and not _is_leading(answers.state, self.status):
            return None
        return answers.state

    @property
    def committed_round(self) -> int:
        """Number of the last round that the aggregator committed; -1 before round 0."""
        state = self.state
        return state.committed.round if state and state.committed else -1

    def with_status(self, status: FederatedJobStatus) -> Self:
        """Return the context as it would be with another status."""
        return replace(self, job=self.job.model_copy(update={"status": status}))

    def last_answers(self) -> tuple[AggregatorState | None, RoundView | None]:
        """Return the state and the round that the leading aggregator reported last, even if it is not ready now.

        The round is ``None`` if the aggregator has restarted between the two answers.
        """
        if self.has_standbys:
            elected = self.status.aggregator
            incarnation = elected.uid if elected else None
        else:
            newest = newest_aggregator(self.job, self.seen.pods)
            incarnation = newest.incarnation if newest else None
        answers = self.seen.replicas.get(incarnation or "")
        if answers is None:
            return None, None
        if answers.round is None or answers.round.boot_id != answers.state.boot_id:
            return answers.state, None
        return answers.state, answers.round

    def view(self, round_number: int) -> RoundView | None:
        """Return the running aggregator's last answer about a round; ``None`` if that was about another round."""
        if self.state is None:
            return None
        _, view = self.last_answers()
        held = self.seen.replicas[self.leader.incarnation].held
        return next((each for each in (view, held) if each and each.round == round_number), None)


def _is_leading(state: AggregatorState, status: FederatedJobStatus) -> bool:
    """Return whether an aggregator leads in the term of the status, in the boot that was elected."""
    replica = state.replica
    elected = status.aggregator
    if replica is None or elected is None or state.boot_id != elected.boot_id:
        return False
    return replica.role is ReplicaRole.LEADER and replica.term == status.term


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """Result of a decision, or of a part of it."""

    status: FederatedJobStatus
    """The new status, to be written if it differs from the job's."""
    actions: tuple[Action, ...] = ()
    """Idempotent actions to perform."""
    wake_at: datetime | None = None
    """Time to decide again if nothing happens."""
    unanswered: frozenset[int] = frozenset()
    """The clients that the survey waits for, if this is one of its steps."""
    contender: Contender | None = None
    """The job as the others see it, if it lacks GPUs."""

    def acting(self, *actions: Action) -> Self:
        """Return the step with further actions."""
        return replace(self, actions=(*self.actions, *actions)) if actions else self

    def waking(self, at: datetime | None) -> Self:
        """Return the step with an earlier wake-up, if the given time is earlier."""
        if at is None or (self.wake_at is not None and self.wake_at <= at):
            return self
        return replace(self, wake_at=at)
