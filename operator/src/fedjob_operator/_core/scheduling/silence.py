"""Notice frozen clients by their silence, and name them in ``status.clients.silent``.

A client sends a pulse to the aggregator from a process of its own, also while its trainer holds the interpreter. A
member finds the aggregator itself, and a pod is *directed* to it by a call. The aggregator reports whose pulse has
stopped. Such a client is silent if it does not answer either: a pod is directed once more, and a member must be lost.

The decision calls `follow_pulses` near the end of each pass. An entry stays until its client speaks or is replaced, so
it outlasts the operator and the aggregator.
"""

from collections.abc import Iterator
from dataclasses import replace
from datetime import datetime
from hashlib import sha256

from fedjob_operator._api.status_pods import SilentClient
from fedjob_operator._core.scheduling.leaving_out import with_verdicts
from fedjob_operator._core.state.actions import DirectPulse
from fedjob_operator._core.state.clients import has_external
from fedjob_operator._core.state.conditions import with_round
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import PodPhase, PodRole, PodView
from fedjob_operator._core.state.sites import GONE, site_indices
from fedjob_protocol._codes.routes import CLIENT_PULSE_PATH
from fedjob_protocol._messages.pulse import PulseTarget
from fedjob_protocol.aggregator_api import PulseView


def follow_pulses(context: Context, step: Step) -> Step:
    """Return the step that also directs the pods' pulses, and has the silent clients in its status."""
    if context.seen.members is None and has_external(context.job):  # the aggregator has yet to answer
        return step
    known = {entry.client: entry for entry in context.status.clients.silent or ()}
    entries = []
    calls = []
    for pod in _running(context):
        entry = known.get(pod.index)
        named_since = entry.since if entry and entry.run == _fingerprint(pod) else None
        pulse = _pulse_of(context, pod)
        # An aggregator that has never heard the client cannot judge it, so the status stands.
        since = pulse.silent_since if pulse else named_since
        if pod.relay is not None:
            is_silent = pod.phase is PodPhase.EXITED or pulse is None
        elif pod.phase is PodPhase.STARTING:  # Kubernetes marks the pods of a silent node as not ready
            is_silent = True
        elif context.state is None:
            is_silent = named_since is not None
        elif call := _direction(context, pod, since):
            calls.append(call)
            failure = context.seen.failures.get(call.key)
            is_silent = named_since is not None or (failure is not None and failure.code is None)
        else:
            is_silent = False
        if since is not None and is_silent:
            entries.append(SilentClient(client=pod.index, since=named_since or since, run=_fingerprint(pod)))
    silent = with_verdicts(context, entries) or None
    if silent != step.status.clients.silent:
        clients = step.status.clients.model_copy(update={"silent": silent})
        step = replace(step, status=step.status.model_copy(update={"clients": clients}))
    awaited = {entry.client for entry in silent or () if not entry.left_out or entry.client not in known}
    return _noted_in_round(step, awaited).acting(*calls)


def _noted_in_round(step: Step, awaited: set[int]) -> Step:
    """Let the current round remember the silent clients that held it up, since its record shows them only as slow."""
    current = step.status.current_round
    if current is None or awaited.issubset(current.were_silent or ()):
        return step
    were_silent = tuple(sorted(awaited.union(current.were_silent or ())))
    return replace(step, status=with_round(step.status, current, were_silent=were_silent))


def _running(context: Context) -> Iterator[PodView]:
    """Yield the pods and members that should have a pulse. A site that has left the job has none."""
    federation = context.status.federation
    gone_sites = [site.name for site in federation.sites if site.verdict in GONE] if federation else []
    gone = {site_indices(context.job).get(name) for name in gone_sites}
    for slot, state in context.pods.inventory.items():
        pod = state.pod
        if pod is None or state.role is not PodRole.CLIENT or slot not in context.pods.slots or pod.index in gone:
            continue
        if state.is_external or pod.phase in (PodPhase.STARTING, PodPhase.READY):
            yield pod


def _fingerprint(pod: PodView) -> str:
    """Return a digest of a program's identity, which for a member includes its secret boot id."""
    return sha256(pod.incarnation.encode()).hexdigest()[:16]


def _pulse_of(context: Context, pod: PodView) -> PulseView | None:
    run = pod.incarnation if pod.relay is None else (context.seen.members or {})[pod.index].boot_id
    return context.seen.pulses.get((pod.index, run))


def _direction(context: Context, pod: PodView, silent_since: datetime | None) -> DirectPulse | None:
    """Return the call that directs a pod's pulse; ``None`` once it is answered, or if the pod has no pulse."""
    info = context.seen.infos.get(pod.incarnation)
    has_pulse = silent_since is not None or (info is not None and info.has_pulse)
    if not has_pulse or context.state is None or context.leader.url is None:
        return None
    occasion = f"{context.status.term}/{context.state.boot_id}/{silent_since}"
    if context.seen.directed.get(pod.incarnation) == occasion:
        return None
    url = context.leader.url + CLIENT_PULSE_PATH.format(client=pod.index)
    return DirectPulse(pod=pod, target=PulseTarget(url=url, run=pod.incarnation), occasion=occasion)
