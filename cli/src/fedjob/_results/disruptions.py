"""Explain the clients that wait for a new pod because the cluster has taken the last one, for `fedjob describe`.

Such a *disruption*, as by an eviction, is no failure. The status only says that the client is starting, which would
send the user looking for a fault. The functions are pure.
"""

import re
from collections.abc import Iterator
from typing import Final

from fedjob._cluster.unreported import program_title
from fedjob._results.remedies import root_cause
from fedjob_operator._api.types import ConditionType
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.inventory import BEING_STOPPED, NOT_CREATED, STARTING
from fedjob_protocol._codes.reasons import Reason

_CONTINUES: Final = "The job continues by itself when the new pod is ready."
_REPLACEMENT: Final = (BEING_STOPPED, NOT_CREATED, STARTING)
"""The operator's words for the steps from one pod to the next."""
_OTHER_CLIENT: Final = re.compile(r"clients? \d+(?: to \d+)?\)?: ")


def with_disruptions(job: FederatedJob, cause: str, remedy: str) -> tuple[str, str]:
    """Return the cause and the next step of a job, with the disruptions that its message leaves out."""
    explanations = dict(_replacements(job))
    for reported, explained in explanations.items():
        if reported in cause:
            cause = cause.replace(reported, explained)
        else:
            cause += f"; {explained}"
    is_only_waiting = not remedy or root_cause(job.status.reason, cause) is Reason.WAITING_FOR_CLIENTS
    names_other_problem = _OTHER_CLIENT.search(cause) is not None
    if explanations and is_only_waiting and not names_other_problem:
        return cause, _CONTINUES
    return cause, remedy


def _replacements(job: FederatedJob) -> Iterator[tuple[str, str]]:
    """Yield the operator's words about each such client, and the words that explain them."""
    status = job.status
    clients = status.condition(ConditionType.CLIENTS_READY)
    parts = clients.message.split("; ") if clients else []
    stops = {stop.index: stop for stop in status.stopped_pods or () if stop.role == "client"}
    # A tally is the status's count of a client's pods. It names a disrupted pod only until the new one is ready, so
    # it shows who is still waiting. The list of stops also has old disruptions, and only supplies the reason.
    tallies = (tally for tally in status.pod_tallies or () if tally.role == "client" and tally.disrupted_pod)
    waiting_clients = [index for tally in tallies for index in tally.indices]
    for index in waiting_clients:
        stop = stops.get(index)
        title = program_title(job, "client", index)
        if stop and stop.is_failure:
            continue
        event = "was evicted" if stop and stop.reason == Reason.EVICTED else "lost its pod"
        for reported in (f"{title}: {step}" for step in _REPLACEMENT):
            if reported in parts:
                yield reported, f"{title} {event} and is being replaced; this does not count as a failure"
