"""Sum up for the status whether the federated model beats the models that the clients have trained alone.

With ``training.localBaseline``, each client evaluates both models on its held-out data. The decision calls
`baseline_after` for each committed round. The report and the command line use the same verdicts. With secure
aggregation the figures stay at the sites, and the status only says so.
"""

from collections import Counter
from collections.abc import Mapping
from typing import Final

from fedjob_operator._api.examples import job_traits
from fedjob_operator._api.resolve import is_secure
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status_models import MAX_RESTARTED, BaselineStatus
from fedjob_operator._api.types import ObjectiveMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import site_name
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._records.baseline_verdict import Finding, Judged, verdict
from fedjob_protocol._records.local_baseline import Baseline, Goal
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.wire import MAX_MESSAGE

MAX_NAMED: Final = 3
AT_THE_SITES: Final = "each site has its own comparison, which `fedjob-client compare` shows there"


def goal_of(spec: FederatedJobSpec) -> Goal | None:
    """Return the metric of ``spec.objective`` and its direction. A comparison prefers it to other metrics."""
    if (objective := spec.objective) is None:
        return None
    return Goal(metric=objective.metric.removeprefix("clients/"), is_higher_better=objective.mode is ObjectiveMode.MAX)


def judged(job: FederatedJob, baseline: Baseline | None) -> Judged:
    """Return the verdict on one client's comparison."""
    return verdict(baseline, goal_of(job.spec), generates_text=job_traits(job).generates_text)


def in_words(findings: Mapping[str, Finding]) -> str:
    """Sum up in one line at which sites which model is better, given each site's finding by its name."""
    parts = []
    for finding in Finding:
        names = [name for name, site_finding in findings.items() if site_finding is finding]
        if names:
            where = shortened(names, MAX_NAMED) if len(names) <= MAX_NAMED else f"{len(names)} of {len(findings)} sites"
            parts.append(f"{finding} at {where}")
    return "; ".join(parts) or "no site has compared the models"


def baseline_after(job: FederatedJob, before: BaselineStatus | None, record: RoundRecord) -> BaselineStatus | None:
    """Return the summary after a committed round."""
    if not job.spec.training.local_baseline or not record.round:
        return before
    if is_secure(job.spec):
        return BaselineStatus(round=record.round, message=AT_THE_SITES) if record.expects_evaluation else before
    before = before or BaselineStatus(round=record.round, message="no round is evaluated yet")
    restarted = tuple(sorted({*before.restarted, *(record.lost_state or ())}))[:MAX_RESTARTED]
    is_outdone = job.status.best_by_objective is not None and not record.best  # the summary is about the job's result
    if not record.expects_evaluation or is_outdone:
        return before.model_copy(update={"restarted": restarted})
    findings = {}
    for evaluation in record.client_evaluations:
        # A client that has lost its state has trained alone for fewer rounds, so its comparison does not count.
        baseline = None if evaluation.client in restarted else evaluation.baseline
        findings[site_name(job, evaluation.client)] = judged(job, baseline).finding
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
    if (summary := job.status.local_baseline) is None:
        return ""
    lacks_sites = Finding.MISSING in summary.message  # a finding is its own text, which `in_words` puts there
    hint = "; `fedjob report` says why a site is not compared" if lacks_sites else ""
    return f"{summary.message} (round {summary.round}, on each site's own held-out data){hint}"
