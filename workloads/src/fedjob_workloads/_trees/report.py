"""Add the sections of boosted trees to a report: the metric by the number of trees, and the importance of the columns.

Each round adds one tree, or one for each of more than two classes. The report describes the model of the best round,
so its curve also has *later* rounds that the model leaves out. A job that starts from an earlier model has *inherited*
rounds, which count too. The operator and the command line load `REPORT` when the job is complete.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from typing_extensions import override

from fedjob_operator._api.types import dump
from fedjob_operator._report.csv_lines import Line, field_lines, measure_lines
from fedjob_operator._report.document import ColumnImportance, Report, TreeMetrics, Trees
from fedjob_operator._report.drawing import Figure, macros, round_chart
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.phrases import model_title
from fedjob_operator._report.numerals import METRIC_TITLES
from fedjob_operator._report.performance import evenly_spaced, round_metrics
from fedjob_operator._report.templating import templates
from fedjob_operator._report.workload import CsvSection, Page
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.algorithms import Curve
from fedjob_workloads._tables.paper.columns import name_of
from fedjob_workloads._tables.paper.data_methods import outcome_text
from fedjob_workloads._tables.report import TableReport
from fedjob_workloads._tables.survey.columns import by_column
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.parameters import TreeParameters
from fedjob_workloads._trees.report_methods import tree_methods

MAX_POINTS: Final = 200
"""The most evenly spaced rounds on the curve, besides that of the model."""
MAX_BARS: Final = 20
"""The most columns in the figure of their importance."""


class TreeReport(TableReport):
    """The content and the formats of a report on boosted trees."""

    @override
    def detailed_rounds(self, final_round: int) -> set[int]:
        """Return the rounds with the survey, the sites and the model. The others are only points of the curve."""
        return {0, 1, final_round}

    @override
    def is_binary(self, results: JobResults) -> bool:
        return results.is_binary or len(results.classes) == 2

    @override
    def model_warnings(self, results: JobResults) -> Iterator[str]:
        if results.preparation is None:
            return
        splits_by_column = Forest.of(results.tensors).importance().splits
        if not splits_by_column.any():
            remedy = "add rows, or lower model.parameters.minLeafRows"
            yield f"no tree has a split, so the model predicts the same for every row; {remedy}"

    @override
    def completed(self, report: Report, results: JobResults) -> Report:
        if results.preparation is None:
            return super().completed(report, results)
        forest = Forest.of(results.tensors)
        settings = TreeParameters.model_validate(results.job.spec.model.parameters)
        objective = results.job.spec.objective
        inherited_rounds = forest.rounds - results.final.round
        trees = Trees(
            rounds=forest.rounds,
            rounds_built=forest.rounds + len(results.later),
            trees_per_round=forest.outputs,
            settings=dump(settings),
            objective=objective.metric if objective else None,
            curve=_curve(results, report.metrics.overall, inherited_rounds, report.min_cell),
            importance=_importance(results, results.preparation, forest),
        )
        fields = {
            "title": f"{model_title(results)} to predict {outcome_text(results)}",
            "methods": tree_methods(results, trees, settings, report.metrics, is_binary=self.is_binary(results)),
            "trees": trees,
        }
        return report.model_copy(update=fields)

    @override
    def has_completed(self, report: Report) -> bool:
        return report.trees is not None

    @override
    def page(self, report: Report) -> Page:
        return Page(templates(__package__).get_template("trees.html"), {"bars": MAX_BARS})

    @override
    def figures(self, report: Report) -> Iterator[Figure]:
        assert report.trees is not None
        yield from super().figures(report)
        if curve := _drawn_curve(report.trees):
            yield "trees", round_chart(report, curve, named_lines=1)
        if report.trees.used:  # the columns that some tree splits
            draw = macros(report, templates(__package__).get_template("importance.svg"))
            yield "importance", draw.importance(report.trees.used[:MAX_BARS])

    @override
    def csv_lines(self, report: Report) -> Mapping[CsvSection, Iterable[Line]]:
        trees = report.trees
        assert trees is not None
        lines = [*field_lines(trees, "trees", report.job), *measure_lines(trees.settings, "settings", report.job)]
        for point in trees.curve:
            lines += measure_lines(point.metrics, "treeCurve", str(point.rounds))
        for importance in trees.importance:
            lines += field_lines(importance, "importance", importance.column)
        return {"history": lines}


def _curve(results: JobResults, names: Collection[str], inherited: int, min_count: int) -> tuple[TreeMetrics, ...]:
    """Return the metrics by the number of rounds; ``names`` are those that are shown for the final model."""
    evaluated = [record for record in (*results.records, *results.later) if record.metrics]
    kept_rounds = {record.round for record in evenly_spaced(evaluated, MAX_POINTS)}
    kept_rounds.add(results.final.round)
    points = []
    for record in evaluated:
        if record.round not in kept_rounds:
            continue
        if metrics := round_metrics(record, names, min_count):
            points.append(TreeMetrics(rounds=inherited + record.round, metrics=metrics))
    return tuple(points)


def _importance(results: JobResults, preparation: Preparation, forest: Forest) -> tuple[ColumnImportance, ...]:
    """Return the columns from the highest *gain* down: the amount by which their splits have lowered the loss.

    Gains are rounded to three digits, since the exact one of a single small split could reveal its rows' labels.
    """
    names = {key: name_of(column) for key, column in by_column(results.survey.sites).items()}
    keys = [feature.key for feature in preparation.inputs]
    importance = forest.importance()
    gains = dict(zip(keys, importance.gain.tolist(), strict=True))
    splits = dict(zip(keys, importance.splits.tolist(), strict=True))
    total_gain = float(importance.gain.sum()) or 1.0
    return tuple(
        ColumnImportance(
            column=names.get(key, key),
            gain=float(f"{gains[key]:.3g}"),
            percent=round(100 * gains[key] / total_gain, 1),
            splits=splits[key],
        )
        for key in sorted(keys, key=gains.__getitem__, reverse=True)
    )


def _drawn_curve(trees: Trees) -> Curve | None:
    """Return the chart of the objective, or else of the loss or another well-known metric, with a dot at the model."""
    shown = trees.curve[-1].metrics if trees.curve else {}
    candidates = [name for name in (trees.objective, "loss", *METRIC_TITLES) if name and name in shown]
    if not candidates:
        return None
    metric = candidates[0]
    points = [(point.rounds, point.metrics[metric]) for point in trees.curve if metric in point.metrics]
    if len(points) < 2:
        return None
    label = METRIC_TITLES.get(metric, metric)
    of_model = [(rounds, value) for rounds, value in points if rounds == trees.rounds]
    return Curve(
        title=f"{label} by the number of trees",
        x_label="Trees" if trees.trees_per_round == 1 else "Trees for each class",
        y_label=label,
        lines={"All sites": points, "The model of this report": of_model},
    )


REPORT: Final = TreeReport()
