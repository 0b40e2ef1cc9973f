"""Judge a client's comparison of the federated model with the one it trained alone, and sum up all for the status."""

from collections import Counter
from collections.abc import Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from fedjob_operator.api._examples import job_traits
from fedjob_operator.api.status import MAX_RESTARTED, BaselineStatus
from fedjob_operator.api.types import ObjectiveMode
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import site_name
from fedjob_protocol._baseline import Baseline, ComparedMetric
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.errors import shortened
from fedjob_protocol.metric_names import is_loss
from fedjob_protocol.wire import MAX_MESSAGE

MAX_NAMED: Final = 3
_MAIN: Final = ("auc", "accuracy", "concordance", "loss")
"""The metrics that decide, in the order of preference. Sensitivity and specificity only trade against each other."""


class Finding(StrEnum):
    """The answer to whether federating has helped one site."""

    FEDERATED = "federated better"
    ALONE = "alone better"
    MIXED = "metrics disagree"
    UNCLEAR = "no clear difference"
    UNTESTED = "no interval to judge by"
    MISSING = "not compared"


class Judged(NamedTuple):
    """A finding, and the metric that it rests on."""

    finding: Finding
    metric: str | None = None


def judged(job: FederatedJob, baseline: Baseline | None) -> Judged:
    """Judge by a metric that is chosen without a look at the values. Only an interval without 0 names a winner."""
    if baseline is None or not baseline.metrics:
        return Judged(Finding.MISSING)
    signs = _signs(job, baseline.metrics)
    leads = {name: _lead(baseline.metrics[name], sign) for name, sign in signs.items()}
    tested = {name: lead for name, lead in leads.items() if lead is not None}
    if not tested:
        return Judged(Finding.UNTESTED, next(iter([*signs, *baseline.metrics])))
    metric, lead = next(iter(tested.items()))
    if lead == 0:
        return Judged(Finding.UNCLEAR, metric)
    if -lead in tested.values():
        return Judged(Finding.MIXED, metric)
    return Judged(Finding.FEDERATED if lead > 0 else Finding.ALONE, metric)


def _signs(job: FederatedJob, metrics: Mapping[str, ComparedMetric]) -> dict[str, int]:
    """Return the metrics that can decide, the first one first: with 1 if higher is better, otherwise -1."""
    signs, objective = {}, job.spec.objective
    if objective and (name := objective.metric.removeprefix("clients/")) in metrics:
        signs[name] = 1 if objective.mode is ObjectiveMode.MAX else -1
    known = ("loss",) if job_traits(job).generates_text else _MAIN
    for name in (*known, *sorted(filter(is_loss, metrics))):
        if name in metrics:
            signs.setdefault(name, -1 if is_loss(name) else 1)
    return signs


def _lead(metric: ComparedMetric, sign: int) -> int | None:
    """Return 1 if the federated model is clearly better, -1 if the other is, and 0 if neither."""
    if metric.difference_interval is None:
        return None
    low, high = metric.difference_interval
    return sign * ((low > 0) - (high < 0))


def in_words(findings: Mapping[str, Finding]) -> str:
    """Sum up the findings of some sites, by their names."""
    parts = []
    for finding in Finding:
        names = [name for name, own in findings.items() if own is finding]
        if names:
            where = shortened(names, MAX_NAMED) if len(names) <= MAX_NAMED else f"{len(names)} of {len(findings)} sites"
            parts.append(f"{finding} at {where}")
    return "; ".join(parts) or "no site has compared the models"


def baseline_after(job: FederatedJob, before: BaselineStatus | None, record: RoundRecord) -> BaselineStatus | None:
    """Return the summary after a committed round."""
    if not job.spec.training.local_baseline or not record.round:
        return before
    before = before or BaselineStatus(round=record.round, message="no round is evaluated yet")
    restarted = tuple(sorted({*before.restarted, *(record.lost_state or ())}))[:MAX_RESTARTED]
    if not record.expects_evaluation:
        return before.model_copy(update={"restarted": restarted})
    findings = {
        site_name(job, item.client): judged(job, None if item.client in restarted else item.baseline).finding
        for item in record.client_evaluations
    }
    counts = Counter(findings.values())
    return BaselineStatus(
        round=record.round,
        federated_better=counts[Finding.FEDERATED],
        alone_better=counts[Finding.ALONE],
        undecided=len(findings) - counts[Finding.FEDERATED] - counts[Finding.ALONE],
        restarted=restarted,
        message=in_words(findings)[:MAX_MESSAGE],
    )


def baseline_line(job: FederatedJob) -> str:
    """Return the summary for a terminal; empty if there is none."""
    found = job.status.local_baseline
    return f"{found.message} (round {found.round}, on each site's own held-out data)" if found else ""
