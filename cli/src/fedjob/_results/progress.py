"""Describe the progress of a job in words and figures, for `fedjob run`, `watch` and notebooks.

The functions are pure. Those that take ``before`` compare the job's status with the one that was shown last, so that
each event is printed once.
"""

import re
import statistics
from collections.abc import Sequence
from datetime import datetime
from itertools import groupby
from typing import Final

from fedjob_operator._api.resolve import planned_rounds
from fedjob_operator._api.status import FederatedJobStatus, training_end
from fedjob_operator._api.status_rounds import ClientProgress, RecentRound, Transfer
from fedjob_operator._api.types import IntentState, Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.transfers import extent
from fedjob_operator._core.state.clients import client_title, member_name, own_name, pod_title
from fedjob_operator._core.state.conditions import TERMINAL, all_warnings
from fedjob_operator._core.state.inventory import NOT_LISTED, ORDINARY
from fedjob_operator._report.privacy import epsilon_text
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import ROUTINE, Reason

LARGE: Final = 1e6
"""Metrics from this value on are shown with an exponent."""
SLOW: Final = 3.0
"""A round is slow once it has taken this multiple of the usual time, and at least `SLOW_SECONDS`."""
SLOW_SECONDS: Final = 10.0
MAX_NAMED_MEMBERS: Final = 20
MAX_LOST_LINES: Final = 5
MAX_RANGES: Final = 10
SLOW_WITHOUT_HISTORY: Final = 30.0
"""Time after which the first round is slow."""


def round_line(job: FederatedJob, row: RecentRound) -> str:
    """Format a committed round."""
    total = planned_rounds(job.spec)
    if total is None:
        parts = [f"round {row.number}"]
    else:
        width = len(str(total))
        parts = [f"round {row.number:>{width}}/{total}"]
    parts += [f"{metric.name} {rounded(metric.value)}" for metric in row.metrics]
    if row.number == 0:
        return "  ".join([*parts, "the initial model"])
    if row.number == job.status.rounds.committed:  # the status knows only the newest figure
        parts += budget_parts(job)
    parts.append(f"{row.reported} updates")
    if row.refused or row.failed:
        parts.append(f"{row.refused} refused, {row.failed} failed")
    if row.duration_seconds is not None:
        parts.append(f"{row.duration_seconds:.2f} s")
    return "  ".join(parts)


def budget_parts(job: FederatedJob) -> list[str]:
    """Return the spent epsilon with its budget, or nothing without differential privacy."""
    settings = job.spec.privacy.differential if job.spec.privacy else None
    spent = job.status.privacy
    if settings is None or spent is None:
        return []
    return [f"epsilon {epsilon_text(spent.epsilon)}/{settings.max_epsilon:g}"]


def notices(job: FederatedJob, before: FederatedJobStatus) -> list[str]:
    """Return the other changes: the phase, the reason for waiting, lost clients, failed evaluations, a new leader."""
    status = job.status
    known = {_without_tallies(line) for line in _findings(before)}
    lines = [line for line in _findings(status) if _without_tallies(line) not in known]
    if status.origin and not before.origin:
        lines.append(f"the initial model is that of {status.origin.source}")
    is_unusual = status.phase not in TERMINAL and status.reason and status.reason not in ROUTINE
    if is_unusual and _has_news(job, before):
        lines.append(f"{status.phase}: {status.message}")
        is_local = status.images is None  # such a run does not start these clients again by itself
        if is_local and status.phase is Phase.WAITING_FOR_CLIENTS and "(given up)" in (status.message or ""):
            lines.append("note: to start the clients that are given up again, interrupt the run and resume it")
    newly_lost = set(status.clients.lost_indices) - set(before.clients.lost_indices)
    lines += _lost(job, sorted(newly_lost))
    lines += _silences(job, before)
    if (recovery := recovery_line(status)) and not recovery_line(before):
        lines.append(f"warning: {recovery}")
    lines += [
        f"round {row.number} has no complete evaluation: {row.evaluation_problem}"
        for row in committed_rows(job, before)
        if row.evaluation_problem
    ]
    leader = status.aggregator
    # Each start of an aggregator has a new boot id.
    previous_boot = before.aggregator.boot_id if before.aggregator else None
    if leader and leader.boot_id not in (None, previous_boot) and status.start_time is not None:
        lines.append(f"{leader.leader} is the leader now")
    current = status.current_round
    earlier = before.current_round
    if current and earlier and current.number == earlier.number and current.attempt > earlier.attempt:
        if current.boot_id == earlier.boot_id:
            lines.append(f"retrying round {current.number}: attempt {current.attempt}")
        else:  # a new aggregator, as after `fedjob resume`, always begins a new attempt
            lines.append(f"continuing with round {current.number}")
    return lines


def recovery_line(status: FederatedJobStatus) -> str | None:
    """Say that the job has gone back to an earlier model, if it has."""
    recovery = status.divergence.recovery if status.divergence else None
    if recovery is None:
        return None
    origin = f"round {recovery.round} starts from the model of round {recovery.base.round}"
    rate = f"{recovery.learning_rate_factor:g} times the learning rate"
    return f"the training has diverged, so {origin}, with {rate}"


def _has_news(job: FederatedJob, before: FederatedJobStatus) -> bool:
    """Return whether the status message is worth a line. Most changes of it only count the clients that are ready."""
    status = job.status
    has_new_state = (status.phase, status.reason) != (before.phase, before.reason)
    has_new_problem = not _client_problems(status).issubset(_client_problems(before))
    has_changed = has_new_state or has_new_problem
    has_new_message = status.message != before.message
    awaits_listing = NOT_LISTED in (status.message or "")  # the aggregator has yet to say who is registered
    if status.reason == Reason.AWAITING_APPROVAL:
        return has_changed or has_new_message
    if status.phase is Phase.STARTING and _has_few_members(job):
        return has_changed or (has_new_message and not awaits_listing)
    return has_changed and not awaits_listing


def _lost(job: FederatedJob, clients: list[int]) -> list[str]:
    """Return a line for each lost client, or one for all if they are many, like those of a host."""
    sites: dict[int, str] = {}
    if job.status.federation:  # its clients are known by the names of their sites
        sites = {index: name for index in clients if (name := member_name(job, index))}
    lines = [f"{shortened([*sites.values()], MAX_NAMED_MEMBERS)}: not connected to the job"] if sites else []
    clients = [index for index in clients if index not in sites]
    if len(clients) <= MAX_LOST_LINES:
        return [*lines, *(f"{client_title(job, index)} is lost" for index in clients)]
    return [*lines, f"{len(clients)} clients are lost: {index_ranges(clients)}"]


def _silences(job: FederatedJob, before: FederatedJobStatus) -> list[str]:
    """Return a line for each client that has fallen silent, is treated differently now, or is silent no more."""
    earlier = {entry.client: entry.message for entry in before.clients.silent or ()}
    silent = {entry.client: entry.message for entry in job.status.clients.silent or ()}
    lines = [f"warning: {message}" for client, message in silent.items() if message and message != earlier.get(client)]
    if job.status.phase in (Phase.RUNNING, Phase.WAITING_FOR_CLIENTS):
        lines += [f"{pod_title(job, client)} is no longer silent" for client in earlier if client not in silent]
    return lines


def client_list(job: FederatedJob, indices: Sequence[int]) -> str:
    """List clients by the names of their sites, or else by their indices, such as ``north, client 3, 4``."""
    names = {index: name for index in indices if (name := own_name(job, index))}
    parts = [shortened([*names.values()], MAX_NAMED_MEMBERS)] if names else []
    if unnamed := [index for index in indices if index not in names]:
        parts.append(f"client {index_ranges(unnamed)}")
    return ", ".join(parts)


def index_ranges(indices: Sequence[int]) -> str:
    """Format ascending indices in a short line, such as ``3, 4, 250 to 499``."""
    parts: list[str] = []
    # Consecutive indices have the same difference between index and position.
    for _, pairs in groupby(enumerate(indices), key=lambda pair: pair[1] - pair[0]):
        run = [index for _, index in pairs]
        if len(run) > MAX_LOST_LINES:
            parts.append(f"{run[0]} to {run[-1]}")
        else:
            parts += map(str, run)
    return shortened(parts, MAX_RANGES)


def _findings(status: FederatedJobStatus) -> list[str]:
    """Return the notes and warnings about the clients' tables, and the warnings about the result."""
    lines = []
    survey = status.survey or status.columns
    if survey:
        lines += [f"note: {note}" for note in survey.notes]
    lines += [f"warning: {warning.message}" for warning in all_warnings(status)]
    if status.federation and status.federation.message:
        lines.append(f"warning: {status.federation.message}")
    return lines


def _without_tallies(line: str) -> str:
    """Remove the counts that a warning about rarely counted clients renews in each round."""
    return re.sub(r" \(\d+ of \d+ rounds\)", "", line)


def _has_few_members(job: FederatedJob) -> bool:
    """Return whether the job has few enough members to print a line for each one that joins."""
    members = sum(group.external.min_clients for group in job.spec.client_groups if group.external)
    return job.status.federation is None and 0 < members <= MAX_NAMED_MEMBERS


def _client_problems(status: FederatedJobStatus) -> set[str]:
    """Return the parts of a status message about clients that are not merely starting."""
    parts = (status.message or "").split("; ")
    sites = (f"{name}: " for name in status.federation.names) if status.federation else ()
    subjects = ("client ", "the worker of ", "the host of ", *sites)  # host: up to 0.4.0
    states = {part: part.partition(": ")[2] for part in parts if part.startswith(subjects)}  # "client 3: starting"
    return {part for part, state in states.items() if state not in ORDINARY}


def committed_rows(job: FederatedJob, before: FederatedJobStatus) -> list[RecentRound]:
    """Return the rounds that were committed since the previous status."""
    return [row for row in job.status.recent_rounds if row.number > before.rounds.committed]


def usual_seconds(status: FederatedJobStatus) -> float | None:
    """Return the median duration of the last rounds, without the first one, in which programs warm up."""
    durations = [row.duration_seconds for row in status.recent_rounds if row.number > 0 and row.duration_seconds]
    if len(durations) > 1:
        durations = durations[1:]
    return statistics.median(durations) if durations else None


def slow_round(status: FederatedJobStatus, now: datetime) -> str | None:
    """Compare the current round with the last ones, if it takes much longer."""
    current = status.current_round
    usual = usual_seconds(status)
    if current is None or current.state is not IntentState.OPEN or current.started_at is None:
        return None
    if status.federation and status.federation.held_up_since:  # the cause is known, and no deadline counts
        return None
    spent = (now - current.started_at).total_seconds()
    threshold = SLOW_WITHOUT_HISTORY if usual is None else max(SLOW_SECONDS, SLOW * usual)
    if spent < threshold:
        return None
    compared = "" if usual is None else f", where the last rounds took {usual:.3g} s"
    deadline = f"; its deadline is {current.deadline:%H:%M:%S} UTC" if current.deadline else ""
    return f"{spent:.0f} s so far{compared}{deadline}"


def training_lines(job: FederatedJob) -> list[str]:
    """Return a line for each client that trains in a long round, and one with the time of these figures."""
    current = job.status.current_round
    if current is None or current.progress is None or not current.progress.clients:
        return []
    rows = current.progress.clients
    lines = [f"{client_title(job, row.client)}: {_client_figures(row)}" for row in rows]
    pending = len(current.selected) - current.reported
    share = f", for {len(rows)} of the {pending} clients that have not reported" if pending > len(rows) else ""
    return [*lines, f"as of {current.progress.observed_at:%H:%M:%S} UTC{share}"]


def _client_figures(row: ClientProgress) -> str:
    device = f" on the {row.device.upper()}" if row.device else ""
    loss = "" if row.loss is None else f"loss {rounded(row.loss)}"
    if row.transfer:
        return f"{row.state.lower()}, {_transfer_figures(row.transfer)}"
    return ", ".join(filter(None, (f"{row.state.lower()}{device}", position_text(row), loss)))


def _transfer_figures(transfer: Transfer) -> str:
    parts = [extent(transfer)]
    if transfer.stalled_since:
        parts.append(f"no progress since {transfer.stalled_since:%H:%M:%S} UTC")
    elif transfer.bytes_per_second:
        parts.append(f"{transfer.bytes_per_second * 8e-6:,.1f} Mbit/s")
    if transfer.retries:
        parts.append("1 retry" if transfer.retries == 1 else f"{transfer.retries} retries")
    return ", ".join(parts)


def position_text(row: ClientProgress) -> str:
    """Say how far a client has come, such as ``step 120 of 400``; by epochs if it tells no steps."""
    if row.step:
        return f"step {row.step} of {row.steps}" if row.steps else f"step {row.step}"
    if row.epoch:
        return f"after epoch {row.epoch} of {row.epochs}" if row.epochs else f"after epoch {row.epoch}"
    return ""


def seconds_left(job: FederatedJob) -> float | None:
    """Estimate the time until the last round from the time between the last commits."""
    status = job.status
    times = [row.committed_at for row in status.recent_rounds if row.committed_at]
    total = planned_rounds(job.spec)
    if status.phase is not Phase.RUNNING or training_end(status) or len(times) < 2 or total is None:
        return None
    seconds_per_round = (times[-1] - times[0]).total_seconds() / (len(times) - 1)
    return seconds_per_round * (total - status.rounds.committed)


def rounded(value: float) -> str:
    """Format a metric."""
    return f"{value:.4f}" if abs(value) < LARGE else f"{value:.4g}"
