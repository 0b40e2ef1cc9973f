"""Add each committed round to ``status.utilization``: the share of the clients' time that went into training.

The decision calls `utilization_after` when it takes a round into the status. So the figures need no write of their own,
and each round is in them once, whatever restarts. No decision depends on them.
"""

from collections import defaultdict

from fedjob_operator._api.resolve import traits
from fedjob_operator._api.status_rounds import MAX_POD_SECONDS, MAX_WAITS, Utilization, Wait
from fedjob_operator._core.diagnostics.round_time import Activity, Times, round_times
from fedjob_operator._core.state.context import Context
from fedjob_protocol.aggregator_api import RoundRecord


def utilization_after(context: Context, record: RoundRecord) -> Utilization | None:
    """Return the job's utilization with a further round."""
    status = context.status
    volume = status.volume
    is_of_earlier_job = volume is not None and (volume.round is None or record.round <= volume.round)
    if record.round == 0 or is_of_earlier_job or not record.contributors or not traits(context.spec).trains:
        return status.utilization
    known = status.utilization or Utilization()
    suspended = 0
    # A suspension after this commit belongs to the next round.
    if status.released_at is None or status.released_at <= record.committed_at:
        suspended = status.suspended_seconds - known.suspended_seconds
        known = known.model_copy(update={"suspended_seconds": status.suspended_seconds})
    if any(item.train_seconds is None for item in record.contributors):
        return known.model_copy(update={"unknown_rounds": min(known.unknown_rounds + 1, record.round)})
    commits = (row.committed_at for row in status.recent_rounds if row.number == record.round - 1)
    previous_commit = next(commits, None) or record.started_at
    added = _with_times(known, round_times(context, record, previous_commit, suspended))
    return added.model_copy(update={"rounds": min(known.rounds + 1, record.round)})


def _with_times(known: Utilization, times: Times) -> Utilization:
    totals = defaultdict[str, float](float, {wait.cause: wait.seconds for wait in known.waits})
    totals[Activity.TRAINING.value] = known.training_seconds
    for activity, seconds in times.items():
        totals[activity.value] = min(round(totals[activity.value] + max(seconds, 0.0), 6), MAX_POD_SECONDS)
    total = sum(totals.values())
    training = totals.pop(Activity.TRAINING.value)
    longest_first = sorted(totals.items(), key=lambda item: (-item[1], item[0]))[:MAX_WAITS]
    waits = tuple(Wait(cause=cause, seconds=seconds) for cause, seconds in longest_first if seconds)
    update = {
        "busy": round(training / total, 4) if total else None,
        "cause": waits[0].cause if waits else None,
        "training_seconds": training,
        "waits": waits,
    }
    return known.model_copy(update=update)
