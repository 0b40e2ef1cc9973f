"""Take a committed round into the job's status.

The aggregator's record of a round is authoritative. Once the round is committed and evaluated, the decision calls
`adopted`, which copies from the record what users and later decisions need: the model's digest, metrics, warnings, the
best model so far, and the spent privacy budget.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.kept_models import with_kept_model
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_models import CommittedModel, Metric
from fedjob_operator._api.status_rounds import (
    MAX_CONTRIBUTORS,
    MAX_JUDGEMENTS,
    MAX_RECENT_ROUNDS,
    JudgedClient,
    RecentRound,
)
from fedjob_operator._core.diagnostics.local_baseline import baseline_after
from fedjob_operator._core.diagnostics.round_faults import is_untrained
from fedjob_operator._core.diagnostics.sizing import with_committed_size
from fedjob_operator._core.diagnostics.status_warnings import non_finite_loss, with_warnings
from fedjob_operator._core.diagnostics.utilization import utilization_after
from fedjob_operator._core.state.clients import client_title
from fedjob_operator._core.state.context import Context
from fedjob_operator._core.steps.budget import spent_after, with_restart_warning
from fedjob_operator._core.steps.choice import with_choice
from fedjob_operator._core.steps.divergence import comparable, watched
from fedjob_operator._core.steps.participation import with_participation
from fedjob_operator._core.steps.stopping import usable_metrics
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._records.edits import MAX_EDITS, Edit
from fedjob_protocol.aggregator_api import Judgement, RoundRecord, checkpoint_name
from fedjob_protocol.wire import MAX_SAFE_INTEGER

MAX_NAMES: Final = 10
"""Maximum number of metrics in a message."""
MAX_NUMBERS: Final = 4
"""Maximum number of values that the status shows of a judgement: a strategy's finding against one client's update."""


def adopted(context: Context, record: RoundRecord) -> FederatedJobStatus:
    """Return the status with a committed and evaluated round, and without a current one."""
    spec = context.spec
    metrics = usable_metrics(spec, record.metrics or {})
    status = with_choice(spec, context.status, record, metrics)
    problem = record.evaluation_problem or missing_objective(spec, metrics)
    not_finite = non_finite_loss(spec, record, lambda client: client_title(context.job, client))
    if record.round == 0 and not record.overflow:  # no training has diverged; `problem` names the metric
        not_finite = None
    row = _recent_round(record, metrics).model_copy(update={"evaluation_problem": problem, "not_finite": not_finite})
    if is_untrained(spec, status, record):
        row = row.model_copy(update={"is_untrained": True})
    earlier_warnings = with_restart_warning(spec, status.warnings or ())
    update: dict[str, object] = {
        "rounds": status.rounds.model_copy(update={"committed": record.round}),
        "model": CommittedModel(round=record.round, digest=record.digest, path=checkpoint_name(record.round)),
        "recent_rounds": (*status.recent_rounds, row)[-MAX_RECENT_ROUNDS:],
        "current_round": None,
        "failed_attempts": 0,
        "warnings": with_warnings(context.job, earlier_warnings, record) or None,
        "local_baseline": baseline_after(context.job, status.local_baseline, record),
        "divergence": watched(spec, *comparable(spec, context.status, record)),
        "privacy": spent_after(spec, status.privacy, record),
        "utilization": utilization_after(context, record),
        "edits": _edits_after(status.edits or (), record) or None,
    }
    if record.round == 0 and spec.model.init_from:
        update["initial_digest"] = record.digest
    if record.is_kept:
        update["kept_models"] = with_kept_model(status.kept_models, record.round, record.digest)
    if metrics:
        update["metrics"] = row.metrics
        if record.round == 0:
            update["initial_metrics"] = row.metrics
    status = with_participation(context, status.model_copy(update=update), record)
    return with_committed_size(context, status, record)


def _edits_after(known: tuple[Edit, ...], record: RoundRecord) -> tuple[Edit, ...]:
    """Return the edits as the record has them. Those that its attempt has missed hold from the next round."""
    recorded = record.edits or ()
    earlier = [edit for edit in known if edit.round < record.round]
    missed = [edit for edit in known if edit.round >= record.round and edit not in recorded]
    postponed = [edit.model_copy(update={"round": record.round + 1}) for edit in missed]
    return (*earlier, *recorded, *postponed)[-MAX_EDITS:]


def _recent_round(record: RoundRecord, metrics: Mapping[str, float]) -> RecentRound:
    return RecentRound(
        number=record.round,
        digest=record.digest,
        attempt=record.attempt,
        resample=record.resample,
        reported=len(record.contributors),
        contributors=tuple(sorted(item.client for item in record.contributors))[:MAX_CONTRIBUTORS],
        refused=len(record.refused),
        failed=len(record.failed),
        judged=len({judgement.client for judgement in record.judgements}),
        judgements=tuple(map(_judged_client, record.judgements[:MAX_JUDGEMENTS])),
        examples=min(record.examples, MAX_SAFE_INTEGER),
        committed_at=record.committed_at,
        duration_seconds=record.duration_seconds,
        metrics=tuple(Metric(name=name, value=value) for name, value in sorted(metrics.items())),
    )


def _judged_client(judgement: Judgement) -> JudgedClient:
    numbers = [f"{name[:40]} {value:.4g}" for name, value in judgement.evidence.items()]
    evidence = ", ".join(numbers[:MAX_NUMBERS])
    return JudgedClient(client=judgement.client, verdict=judgement.verdict[:40], evidence=evidence)


def missing_objective(spec: FederatedJobSpec, metrics: Mapping[str, float]) -> str | None:
    """Return a message if there are metrics, but not the objective's."""
    if spec.objective is None or not metrics or spec.objective.metric in metrics:
        return None
    names = shortened(sorted(metrics), MAX_NAMES)
    return f"spec.objective.metric is {spec.objective.metric!r}, but the metrics are {names}"
