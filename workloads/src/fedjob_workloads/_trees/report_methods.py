"""Write the section "Methods" of a report on boosted trees: how they were built, and how their number was chosen.

The sentences on data, privacy and evaluation are those that all jobs share. Trees take their inputs as they are, so
nothing is said about filling or standardising them.
"""

from collections.abc import Iterator

from fedjob_operator._api.types import ObjectiveMode
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._report.document import Metrics, Trees
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.methods.evaluation import evaluation
from fedjob_operator._report.methods.protection import protection
from fedjob_operator._report.numerals import METRIC_TITLES
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._tables.paper import data_methods as data
from fedjob_workloads._trees.parameters import TreeParameters


def tree_methods(
    results: JobResults, trees: Trees, settings: TreeParameters, metrics: Metrics, *, is_binary: bool
) -> str:
    """Return the paragraph; ``metrics`` are those that the report shows."""
    preparation = results.preparation
    assert preparation is not None
    optimism = []
    is_chosen_by_metric = bool(results.job.status.best_by_objective)
    if is_chosen_by_metric:
        optimism.append("These rows also chose the number of trees, so the metrics are slightly optimistic.")
    sentences = [
        *data.tables(results),
        *data.complete_rows(preparation),
        *data.rare_values(results, preparation.inputs),
        *_boosting(results, trees, settings),
        *_splits(preparation, settings),
        *_choice_of_model(results.job, trees),
        *protection(results),
        *evaluation(results, metrics, is_binary=is_binary, optimism=optimism),
    ]
    return " ".join(sentences)


def _boosting(results: JobResults, trees: Trees, settings: TreeParameters) -> Iterator[str]:
    if not results.classes:
        loss = "the squared error"
    elif len(results.classes) == 2:
        loss = "the logistic loss"
    else:
        loss = "the softmax loss"
    rows = "row" if settings.min_leaf_rows == 1 else "rows"
    yield (
        f"Gradient boosting of {loss} built {_tree_count(trees.rounds_built, trees)}, with a depth of at most "
        f"{settings.depth}, a learning rate of {settings.learning_rate:g}, an L2 penalty of {settings.l2:g}, and at "
        f"least {settings.min_leaf_rows:,} training {rows} in each leaf."
    )
    inherited_rounds = trees.rounds - results.final.round  # the model has more rounds than this job has run
    if inherited_rounds:
        inherited = _tree_count(inherited_rounds, trees)
        yield f"The first {inherited} came from an earlier model, which may have had other settings."


def _splits(preparation: Preparation, settings: TreeParameters) -> Iterator[str]:
    yield (
        f"Each column of numbers was divided into at most {settings.bins} intervals. Each split was chosen from "
        "histograms of gradients that were summed exactly over all sites."
    )
    if not preparation.design.drops_missing:
        yield "Missing values were not filled: each split sends them to one of its sides."
    if any(feature.levels for feature in preparation.inputs):
        yield "Splits divide the values of a category into two sets."


def _choice_of_model(job: FederatedJob, trees: Trees) -> Iterator[str]:
    objective = job.spec.objective
    if objective is None or job.status.best is None:
        return
    title = METRIC_TITLES.get(objective.metric, "")
    metric = title if title.isupper() else objective.metric  # "AUC", but "loss"
    if job.status.reason == Reason.NO_IMPROVEMENT and job.spec.stop:
        yield f"Boosting stopped early, when the {metric} had not improved for {job.spec.stop.patience_rounds} rounds."
    elif job.status.reason == Reason.TARGET_REACHED:
        yield f"Boosting stopped early, when the {metric} had reached its target."
    best = "highest" if objective.mode is ObjectiveMode.MAX else "lowest"
    yield f"The final model has the first {_tree_count(trees.rounds, trees)}, which gave the {best} {metric}."


def _tree_count(rounds: int, trees: Trees) -> str:
    """Return the trees of some rounds, as in "40 trees for each of the 3 classes"."""
    count = "1 tree" if rounds == 1 else f"{rounds:,} trees"
    if trees.trees_per_round > 1:
        return f"{count} for each of the {trees.trees_per_round} classes"
    return count
