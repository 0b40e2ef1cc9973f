"""Each site's comparison of the federated model with the one that it has trained alone."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from fedjob_operator._api.examples import spelt_classes
from fedjob_operator._api.resolve import is_secure, traits
from fedjob_operator._core.diagnostics.local_baseline import AT_THE_SITES, in_words, judged
from fedjob_operator._report.characteristics import min_cell, spelling
from fedjob_operator._report.document import AloneRound, ComparedFigure, LocalBaseline, SiteBaseline
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.performance import rounded
from fedjob_protocol._records.baseline_verdict import LOST, Finding, caveats
from fedjob_protocol._records.local_baseline import (
    MAX_DETAILED_CLIENTS,
    Baseline,
    ComparedMetric,
    Confusions,
    coarsened,
)
from fedjob_protocol.aggregator_api import ClientEvaluation
from fedjob_workloads._finetuning.report import MAX_ROUNDS

_NOT_SENT: Final = (
    "The job has secure aggregation, so no site has sent a figure or a verdict of the model that it trained alone."
)


def local_baseline(
    study: JobResults, name_of: Callable[[int], str], shown: Mapping[str, Mapping[str, float]]
) -> LocalBaseline | None:
    """Return the comparison. A site gets figures only if the report ``shown`` has metrics of it."""
    if not study.job.spec.training.local_baseline:
        return None
    if is_secure(study.job.spec):
        return LocalBaseline(summary=AT_THE_SITES, sites=(), classes=(), caveats=(_NOT_SENT,))
    counted = Counter(item.client for record in study.records[1:] for item in record.contributors)
    lost = {client for record in study.records for client in record.lost_state or ()}
    answers = {item.client: item for item in study.final.client_evaluations}
    sites = []
    for client in sorted(answers.keys() | counted.keys()):
        item, name = answers.get(client, ClientEvaluation(client=client)), name_of(client)
        baseline = item.baseline or Baseline(problem="it has sent no evaluation of the final model")
        if baseline.metrics and client in lost:
            baseline = Baseline(problem=LOST)
        site = _site(study, name, client, baseline, is_hidden=not shown.get(name))
        rounds = {"rounds_alone": baseline.rounds, "rounds_counted": counted[client]}
        sites.append(site.model_copy(update=rounds) if baseline.rounds else site)
    return LocalBaseline(
        summary=in_words({site.site: Finding(site.verdict) for site in sites}),
        sites=tuple(sites),
        classes=_classes(study, max((len(site.confusion.alone) for site in sites if site.confusion), default=0)),
        caveats=tuple(_caveats(study, sites)),
    )


def _site(study: JobResults, name: str, client: int, baseline: Baseline, *, is_hidden: bool) -> SiteBaseline:
    (finding, metric), least = judged(study.job, baseline), min_cell(study.survey.sites)
    site = SiteBaseline(site=name, verdict=finding.value, metric=metric, problem=baseline.problem)
    if metric is None or is_hidden:
        return site.model_copy(update={"is_hidden": metric is not None})
    figures = {
        "metrics": {key: _figure(value) for key, value in baseline.metrics.items()},
        "confusion": baseline.confusion and _coarsened(baseline.confusion, least),
        "roc": baseline.roc if baseline.roc and baseline.roc.min_cell >= least else None,
        "history": _history(study, client, metric) if client < MAX_DETAILED_CLIENTS else (),
    }
    return site.model_copy(update=figures)


def _figure(metric: ComparedMetric) -> ComparedFigure:
    figures = {name: value for name, value in metric if value is not None}
    figures["difference"] = metric.federated - metric.alone
    return ComparedFigure.model_validate(
        {name: [*map(rounded, at)] if isinstance(at, tuple) else rounded(at) for name, at in figures.items()}
    )


def _coarsened(found: Confusions, least: int) -> Confusions:
    """Apply the report's limit, if that of the site is lower. A rounded count may stand for a smaller one."""
    if found.min_cell >= least:
        return found

    def safe(matrix: Sequence[Sequence[int | None]]) -> tuple[tuple[int | None, ...], ...]:
        lowest = least + found.min_cell // 2
        return coarsened([[at if at and at >= lowest else None for at in row] for row in matrix], least)

    return Confusions(federated=safe(found.federated), alone=safe(found.alone), min_cell=least)


def _history(study: JobResults, client: int, metric: str) -> tuple[AloneRound, ...]:
    if not traits(study.job.spec).trains:  # the steps of Newton are no training
        return ()
    found = [
        AloneRound(round=record.round, federated=rounded(values.federated), alone=rounded(values.alone))
        for record in study.records
        for item in record.client_evaluations[: client + 1]
        if item.client == client and item.baseline and (values := item.baseline.metrics.get(metric))
    ]
    return tuple(found[:: -max(-(-len(found) // MAX_ROUNDS), 1)][::-1])


def _classes(study: JobResults, count: int) -> tuple[str, ...]:
    """Return the names of the classes. Those that the sites keep to themselves are not in the preparation."""
    keys, sites = study.preparation.classes if study.preparation else (), study.survey.sites
    if len(keys) != count:
        return tuple(map(str, range(count)))
    if study.has_examples:
        names = spelt_classes(study.job, sites)
        return tuple(names.get(key, key) for key in keys)
    return tuple(spelling({site.name: site.summary.outcome for site in sites}, key) for key in keys)


def _caveats(study: JobResults, sites: Sequence[SiteBaseline]) -> Iterator[str]:
    unit, trains = study.unit if study.survey.sites else "examples", traits(study.job.spec).trains
    yield from caveats(unit, has_examples=study.has_examples, trains=trains)
    if trains and (extra := sum((site.rounds_alone or 0) > (site.rounds_counted or 0) for site in sites)):
        yield f"Sites that also trained alone in rounds in which their update did not count: {extra}."
