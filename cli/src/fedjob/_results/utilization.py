"""Say in words how busy a job's clients are, what they wait for most, and what helps."""

from collections.abc import Mapping
from typing import Final

from fedjob._results.fewer_bits import savings
from fedjob_operator._api.resolve import (
    evaluates_apart,
    evaluation_modes,
    has_on_demand_pods,
    only_clients_can_evaluate,
)
from fedjob_operator._api.stateless import binding, is_stateless
from fedjob_operator._api.types import EvaluationMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.round_time import Activity
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.dropped_round import trace_of_dropped_round
from fedjob_operator._core.steps.hosts import has_hosts

BUSY_ENOUGH: Final = 0.9
"""Share from which a job needs no advice."""
_LONGER: Final = "train longer in each round"
_CAUSES: Final[Mapping[str, tuple[str, str]]] = {
    Activity.SLOWER_CLIENTS: (
        "waiting for slower clients",
        "Put clients of one speed into one group, and give faster groups more steps with `clientGroups[].training`.",
    ),
    Activity.NOT_SELECTED: (
        "waiting to be selected",
        "Let clients share pods with `clientsPerPod`, or set `clientPods: PerRound`.",
    ),
    Activity.DISCARDED_UPDATES: (
        "updates that came too late to count",
        "Lower `roundPolicy.overSelect`, and give slow groups fewer steps with `clientGroups[].training`.",
    ),
    Activity.EVALUATION: (
        "waiting for evaluations",
        "Raise `evaluation.periodRounds`, or evaluate on fewer examples.",
    ),
    Activity.TRANSFERS: (
        "transferring models and updates, and loading data",
        f"Send smaller updates with `training.updateType`, or {_LONGER}.",
    ),
    Activity.SECURE_AGGREGATION: ("sealing and unmasking sums", f"Use fewer parties, or {_LONGER}."),
    Activity.AGGREGATION: (
        "waiting for the aggregator and the next round",
        f"Give the aggregator more CPU and a faster volume, or {_LONGER}.",
    ),
    Activity.FAILED_ATTEMPTS: (
        "attempts that failed or were interrupted",
        "See why in the timeline, and in the clients' logs.",
    ),
    Activity.MISSING_PODS: (
        "waiting for pods to start",
        "See why in the timeline.",
    ),
    Activity.SILENT_CLIENTS: (
        "clients that were frozen or cut off",
        "Check their machines. With `roundPolicy.onSilence: LeaveOut`, a job waits for them only about a minute.",
    ),
}
"""The words and the remedy for each cause of waiting."""


def utilization_lines(job: FederatedJob) -> list[tuple[str, str]]:
    """Return the lines of `fedjob describe`, each with its title."""
    use = job.status.utilization
    if use is None:
        return []
    if use.busy is None:
        return [("busy", "unknown: not all clients report how long they train")] if use.unknown_rounds else []
    total = use.training_seconds + sum(wait.seconds for wait in use.waits)
    busy = use.training_seconds / total if total else use.busy  # the status has it rounded
    share = f"{busy:.0%} of the {'workers' if has_hosts(job.spec) else 'clients'}' time went into training"
    if use.unknown_rounds:
        share += f" in {use.rounds} of {use.rounds + use.unknown_rounds} rounds; unknown in the others"
    if not is_finished(job.status):
        share += f", up to round {job.status.rounds.committed}"
    if not use.waits or not total:
        return [("busy", share)]
    longest = use.waits[0]
    words, remedy = _CAUSES.get(longest.cause, (longest.cause, ""))  # a newer operator may know more causes
    is_busy_enough = round(busy, 2) >= BUSY_ENOUGH  # as it is shown
    advice = "" if is_busy_enough else _special_remedy(job, longest.cause) or remedy
    lines = [("busy", share), ("idle", f"{longest.seconds / total:.0%} went into {words}. {advice}".strip())]
    transferring = sum(wait.seconds for wait in use.waits if wait.cause == Activity.TRANSFERS)
    if estimate := savings(job, transferring / total):
        lines.append(("traffic", estimate))
    return lines


def _special_remedy(job: FederatedJob, cause: str) -> str | None:
    """Return the remedy that depends on a job's evaluation, rounding, workers or on-demand pods, if there is one."""
    if cause == Activity.TRANSFERS and job.spec.training.update_type:
        return f"The updates are rounded to {job.spec.training.update_type} already, so {_LONGER}."
    if cause == Activity.EVALUATION:
        return _evaluation_remedy(job)
    if cause == Activity.MISSING_PODS and has_on_demand_pods(job.spec):
        return f"Keep the pods with `clientPods: PerJob`, or {_LONGER}."
    if cause not in (Activity.SLOWER_CLIENTS, Activity.NOT_SELECTED) or not has_hosts(job.spec):
        return None
    fewer_workers = "raise `clientsPerPod` or `roundPolicy.clientsPerRound`, so that each worker has several in a round"
    if all(is_stateless(job.spec, group) or binding(job.spec, group) for group in job.spec.client_groups):
        return f"To even out the clients, {fewer_workers}."
    declare = "set `clientGroups[].stateless: true`, and run `fedjob check`"
    return f"If the clients keep no state, {declare}. Otherwise {fewer_workers}."


def _evaluation_remedy(job: FederatedJob) -> str | None:
    """Say how a job's clients could train during an evaluation; ``None`` if they do, or cannot."""
    _, usual = _CAUSES[Activity.EVALUATION]
    if only_clients_can_evaluate(job.spec):
        return None
    if EvaluationMode.CLIENTS in evaluation_modes(job.spec) and not has_on_demand_pods(job.spec):
        return f"{usual} With `evaluation.modes: [Evaluator]` and data for that, clients can train meanwhile."
    if evaluates_apart(job.spec) and job.spec.objective and (trace := trace_of_dropped_round(job)):
        return f"{usual} The clients cannot train meanwhile, since the job has both an `objective` and {trace}."
    return None
