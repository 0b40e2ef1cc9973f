"""Build the section "Did federating help?" of a report.

With ``training.localBaseline``, each site also trains a model alone, evaluates both on its held-out rows, and sends
the comparison as a `Baseline` with its metrics. The report gives every site a verdict. It adds the figures only where
they reveal no small count, which is one below ``min_count``.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from fedjob_operator._api.resolve import is_secure, traits
from fedjob_operator._core.diagnostics.local_baseline import AT_THE_SITES, in_words, judged
from fedjob_operator._report.document import AloneRound, ComparedFigure, LocalBaseline, SiteBaseline
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.performance import evenly_spaced, rounded
from fedjob_operator._report.suppression import min_cell
from fedjob_protocol._records.baseline_verdict import LOST, Finding, caveats
from fedjob_protocol._records.local_baseline import (
    MAX_DETAILED_CLIENTS,
    Baseline,
    ComparedMetric,
    Confusions,
    coarsened,
)

_NOT_SENT: Final = (
    "The job has secure aggregation, so no site has sent a figure or a verdict of the model that it trained alone."
)


def local_baseline(results: JobResults, shown_metrics: Mapping[str, Mapping[str, float]]) -> LocalBaseline | None:
    """Return the section. A site gets figures only if the report's ``shown_metrics`` have some under its name."""
    if not results.job.spec.training.local_baseline:
        return None
    if is_secure(results.job.spec):
        return LocalBaseline(summary=AT_THE_SITES, sites=(), classes=(), caveats=(_NOT_SENT,))
    training_rounds = results.records[1:]
    counted_rounds = Counter(update.client for record in training_rounds for update in record.contributors)
    lost_state = {client for record in results.records for client in record.lost_state or ()}
    baselines = {evaluation.client: evaluation.baseline for evaluation in results.final.client_evaluations}

    sites = []
    for client in sorted(baselines.keys() | counted_rounds.keys()):
        baseline = baselines.get(client)
        if baseline is None:
            baseline = Baseline(problem="it has sent no evaluation of the final model")
        elif baseline.metrics and client in lost_state:  # its own model was lost on the way, so it has trained less
            baseline = Baseline(problem=LOST)
        name = results.name_of(client)
        site = _site(results, name, client, baseline, is_hidden=not shown_metrics.get(name))
        if baseline.rounds:
            site = site.model_copy(update={"rounds_alone": baseline.rounds, "rounds_counted": counted_rounds[client]})
        sites.append(site)

    class_count = max((len(site.confusion.alone) for site in sites if site.confusion), default=0)
    return LocalBaseline(
        summary=in_words({site.site: Finding(site.verdict) for site in sites}),
        sites=tuple(sites),
        classes=tuple(map(str, range(class_count))),
        caveats=tuple(_caveats(results, sites)),
    )


def _site(results: JobResults, name: str, client: int, baseline: Baseline, *, is_hidden: bool) -> SiteBaseline:
    finding, metric = judged(results.job, baseline)
    site = SiteBaseline(site=name, verdict=finding.value, metric=metric, problem=baseline.problem)
    if metric is None:  # the models could not be compared
        return site
    if is_hidden:
        return site.model_copy(update={"is_hidden": True})

    min_count = min_cell(results.survey.sites)  # the report's limit; each figure has the site's own as `min_cell`
    figures: dict[str, object] = {"metrics": {key: _rounded_figure(value) for key, value in baseline.metrics.items()}}
    if baseline.confusion:
        figures["confusion"] = _coarsened(baseline.confusion, min_count)
    if baseline.roc and baseline.roc.min_cell >= min_count:
        figures["roc"] = baseline.roc
    if client < MAX_DETAILED_CLIENTS:
        figures["history"] = _history(results, client, metric)
    return site.model_copy(update=figures)


def _rounded_figure(metric: ComparedMetric) -> ComparedFigure:
    figures: dict[str, object] = {}
    for name, value in metric:
        if isinstance(value, tuple):  # an interval
            figures[name] = [rounded(end) for end in value]
        elif value is not None:
            figures[name] = rounded(value)
    figures["difference"] = rounded(metric.federated - metric.alone)
    return ComparedFigure.model_validate(figures)


def _coarsened(matrices: Confusions, min_count: int) -> Confusions:
    """Apply the report's limit to a site's confusion matrices, if the site has used a lower one."""
    if matrices.min_cell >= min_count:
        return matrices
    # The site has rounded to multiples of its limit, so the true count may be lower by half of that limit.
    lowest_safe = min_count + matrices.min_cell // 2

    def safe(row: Sequence[int | None]) -> list[int | None]:
        return [count if count and count >= lowest_safe else None for count in row]

    return Confusions(
        federated=coarsened([safe(row) for row in matrices.federated], min_count),
        alone=coarsened([safe(row) for row in matrices.alone], min_count),
        min_cell=min_count,
    )


def _history(results: JobResults, client: int, metric: str) -> tuple[AloneRound, ...]:
    """Return one client's metric of both models, round by round."""
    if not traits(results.job.spec).trains:  # the steps of Newton's method make no learning curve
        return ()
    rounds = []
    for record in results.records:
        # They are sorted by client, so this client's is among the first client + 1.
        for evaluation in record.client_evaluations[: client + 1]:
            if evaluation.client != client or evaluation.baseline is None:
                continue
            if both := evaluation.baseline.metrics.get(metric):
                point = AloneRound(round=record.round, federated=rounded(both.federated), alone=rounded(both.alone))
                rounds.append(point)
    return evenly_spaced(rounds)


def _caveats(results: JobResults, sites: Sequence[SiteBaseline]) -> Iterator[str]:
    unit = results.unit if results.survey.sites else "examples"
    trains = traits(results.job.spec).trains
    yield from caveats(unit, has_examples=results.has_examples, trains=trains)
    with_extra_rounds = sum((site.rounds_alone or 0) > (site.rounds_counted or 0) for site in sites)
    if trains and with_extra_rounds:
        yield f"Sites that also trained alone in rounds in which their update did not count: {with_extra_rounds}."
