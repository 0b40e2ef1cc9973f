"""The parts of a report that only boosted trees have."""

from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_operator._api.types import ObjectiveMode, dump
from fedjob_operator._report.characteristics import min_cell, name_of
from fedjob_operator._report.document import ColumnImportance, TreeMetrics, Trees
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.numerals import METRIC_TITLES
from fedjob_operator._report.performance import overall_metrics, rounded
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._tables.columns import by_column
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.parameters import TreeParameters

MAX_POINTS: Final = 200
"""Of more evaluated rounds, the curve has evenly spaced ones, and that of the model."""


def trees(study: JobResults, shown: Mapping[str, float]) -> Trees | None:
    """Return the facts of a job's trees; ``shown`` are the overall metrics that the report may show."""
    if not study.has_trees or study.preparation is None:
        return None
    forest, objective = Forest.of(study.tensors), study.job.spec.objective
    return Trees(
        rounds=forest.rounds,
        rounds_built=forest.rounds + len(study.later),
        trees_per_round=forest.outputs,
        settings=dump(_settings(study)),
        objective=objective.metric if objective else None,
        curve=_curve(study, shown, forest.rounds - study.final.round),
        importance=_importance(study, study.preparation, forest),
    )


def _settings(study: JobResults) -> TreeParameters:
    return TreeParameters.model_validate(study.job.spec.model.parameters)


def _curve(study: JobResults, shown: Mapping[str, float], inherited: int) -> tuple[TreeMetrics, ...]:
    least, records = min_cell(study.survey.sites), [each for each in (*study.records, *study.later) if each.metrics]
    kept = {study.final.round, *(each.round for each in records[:: -max(-(-len(records) // MAX_POINTS), 1)])}
    points = []
    for record in (each for each in records if each.round in kept):
        told = overall_metrics(record.metrics or {}, record.evaluation_examples, record.sums or {}, least)
        if metrics := {name: rounded(value) for name, value in told.items() if name in shown}:
            points.append(TreeMetrics(rounds=inherited + record.round, metrics=metrics))
    return tuple(points)


def _importance(study: JobResults, preparation: Preparation, forest: Forest) -> tuple[ColumnImportance, ...]:
    """Return the columns from the highest gain down. Gains are rounded, as those of small leaves tell their rows."""
    columns, found = by_column(study.survey.sites), forest.importance()
    total = float(found.gain.sum()) or 1.0
    ranked = sorted(
        zip(preparation.inputs, found.gain.tolist(), found.splits.tolist(), strict=True), key=lambda each: -each[1]
    )
    return tuple(
        ColumnImportance(
            column=name_of(columns[feature.key]) if feature.key in columns else feature.key,
            gain=float(f"{gain:.3g}"),
            percent=round(100 * gain / total, 1),
            splits=splits,
        )
        for feature, gain, splits in ranked
    )


def tree_methods(study: JobResults, found: Trees) -> Iterator[str]:
    """Yield the sentences on how the trees were built and chosen."""
    settings, classes = _settings(study), len(study.preparation.classes) if study.preparation else 0
    loss = "the squared error" if not classes else "the logistic loss" if classes == 2 else "the softmax loss"
    each = f" for each of the {classes} classes" if found.trees_per_round > 1 else ""
    yield (
        f"Gradient boosting of {loss} built {_trees(found.rounds_built)}{each}, with a depth of at most "
        f"{settings.depth}, a learning rate of {settings.learning_rate:g}, an L2 penalty of {settings.l2:g}, and at "
        f"least {settings.min_leaf_rows:,} training row{'s' * (settings.min_leaf_rows != 1)} in each leaf."
    )
    if inherited := found.rounds - study.final.round:
        yield f"The first {_trees(inherited)}{each} came from an earlier model, which may have had other settings."
    yield (
        f"Each column of numbers was divided into at most {settings.bins} intervals. Each split was chosen from "
        "histograms of gradients that were summed exactly over all sites."
    )
    if study.preparation and not study.preparation.design.drops_missing:
        yield "Missing values were not filled: each split sends them to one of its sides."
    if study.preparation and any(feature.levels for feature in study.preparation.inputs):
        yield "Splits divide the values of a category into two sets."
    yield from _choice(study, found, each)


def _choice(study: JobResults, found: Trees, each: str) -> Iterator[str]:
    job, objective = study.job, study.job.spec.objective
    if objective is None or job.status.best is None:
        return
    metric = title if (title := METRIC_TITLES.get(objective.metric, "")).isupper() else objective.metric
    if job.status.reason == Reason.NO_IMPROVEMENT and job.spec.stop:
        yield f"Boosting stopped early, when the {metric} had not improved for {job.spec.stop.patience_rounds} rounds."
    elif job.status.reason == Reason.TARGET_REACHED:
        yield f"Boosting stopped early, when the {metric} had reached its target."
    best = "highest" if objective.mode is ObjectiveMode.MAX else "lowest"
    yield f"The final model has the first {_trees(found.rounds)}{each}, which gave the {best} {metric}."


def _trees(count: int) -> str:
    return f"{count:,} tree{'s' * (count != 1)}"
