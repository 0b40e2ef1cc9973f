"""Compare the federated model with the one that a client has trained alone, on the client's held-out examples.

With ``training.localBaseline``, each evaluation goes through `with_baseline`. The resulting `Baseline` has as many
figures as the site's policy allows, or a *problem*: the reason why no fair comparison is possible.

``min_cell`` is the fewest patients for which the site tells a figure.
"""

import logging
from collections.abc import Callable
from dataclasses import replace
from functools import partial

import numpy as np

from fedjob_client._adapter import adapter_of
from fedjob_client._baseline.figures import Evaluated, compared_metrics, confusions, rocs
from fedjob_client._baseline.keeping import keep
from fedjob_client._baseline.outcomes import Outcomes, with_outcomes
from fedjob_client._baseline.training import lone_models
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.baseline_files import LoneModel
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import evaluate
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import GpuFailedError, one_line
from fedjob_client.trainer import Array, Trainer
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._numerics.patients import (
    patient_total,
)
from fedjob_protocol._records.local_baseline import CONFUSION, MAX_DETAILED_CLIENTS, ROC, Baseline
from fedjob_protocol._steps.api import StepTask

_log = logging.getLogger(__name__)


def with_baseline(
    job: Loaded, site: SitePolicy, model: LoadedModel, task: StepTask, evaluation: Callable[[], EvaluationView]
) -> EvaluationView:
    """Evaluate the federated model, and add the comparison. If only the comparison fails, it says so as its problem.

    With secure sums the comparison is stored instead, and the result is that of a job without one.
    """
    stays_at_site = job.config.keeps_comparison
    view, outcomes = with_outcomes(job.trainer, model.params, evaluation)
    try:
        baseline = _compared(job, site, model, task, Evaluated(view.metrics, outcomes), view.examples)
    except (Exception, SystemExit) as error:  # a trainer may raise anything
        if isinstance(error, GpuFailedError | SystemExit) and not stays_at_site:
            raise
        _log.warning("failed to evaluate the model trained alone: %s", one_line(error), exc_info=error)
        baseline = Baseline(problem="its own model could not be evaluated; its log has the cause")
    if not stays_at_site:
        return view.model_copy(update={"baseline": baseline})
    try:
        keep(job, model, task.round, baseline)
    except Exception as error:  # noqa: BLE001 - the job must not learn of it
        _log.warning("round %d: the comparison cannot be stored: %s", task.round, one_line(error), exc_info=error)
    return view


def _compared(
    job: Loaded, site: SitePolicy, model: LoadedModel, task: StepTask, federated: Evaluated, examples: int | None
) -> Baseline:
    lone = _lone_model(job, model, task.round)
    min_cell = (job.context.disclosure or Disclosure()).min_cell
    if lone is None:
        return Baseline(problem="it has not trained yet, or has lost its state")
    if lone.problem:
        return Baseline(problem=lone.problem)
    if job.table is not None and not job.table.holds_out:
        return Baseline(problem="it holds nothing out, and its training data would favour its own model")
    if examples is not None and examples < min_cell:
        return Baseline(problem=f"it has fewer than {min_cell} held-out examples")
    test = _held_out(job.trainer)
    if test is not None and test.patients is not None and patient_total(len(test), test.patients) < min_cell:
        return Baseline(problem=f"it has fewer than {min_cell} held-out patients")
    evaluate_alone = partial(_evaluated, replace(model, params=lone.params), task)
    alone = job.call_alone(evaluate_alone, step=job.keeper.step, columns=task.columns, preparation=model.preparation)
    patients = _patients(job, federated.outcomes)
    metrics = compared_metrics(federated, alone, min_cell, patients)
    if not metrics:
        return Baseline(problem="the two models have no finite metric in common that the site tells")
    has_room_for_details = job.config.index < MAX_DETAILED_CLIENTS or job.config.keeps_comparison
    is_detailed = job.context.disclosure is not None and has_room_for_details
    allowed = site.shown({CONFUSION: 0, ROC: 0}) if is_detailed else {}  # the policy filters by name; 0 is a dummy
    return Baseline(
        rounds=lone.rounds,
        metrics=metrics,
        confusion=confusions(federated, alone, min_cell, patients) if CONFUSION in allowed else None,
        roc=rocs(federated, alone, min_cell, patients) if ROC in allowed else None,
    )


def _lone_model(job: Loaded, model: LoadedModel, number: int) -> LoneModel | None:
    """Return the lone model after round ``number``. A regression has only one, which is fitted at the first call."""
    models = lone_models(job)
    if job.config.traits.trains:
        return models.latest(before=number + 1)
    fit = models.latest()
    if fit is None:
        assert job.table is not None
        assert job.config.baseline is not None
        fit = job.table.fit_alone(model.params, job.config.baseline.ridge)
        models.store(0, fit)
    return fit


def _evaluated(model: LoadedModel, task: StepTask, alone: Loaded) -> Evaluated:
    (metrics, _), outcomes = with_outcomes(alone.trainer, model.params, partial(evaluate, alone.trainer, model, task))
    return Evaluated(metrics, outcomes)


def _held_out(trainer: Trainer) -> Split | None:
    """Return the held-out examples of a built-in data set, once they were evaluated."""
    dataset = getattr(trainer, "dataset", None)
    return dataset.loaded_test if isinstance(dataset, Dataset) else None


def _patients(job: Loaded, outcomes: Outcomes) -> Array | None:
    """Return the patient of each outcome; an empty array if there are patients, but they cannot be assigned."""
    test = _held_out(job.trainer)
    if test is None:
        return None
    groups = None if job.table is None else job.table.held_out_groups()
    patients = test.patients if groups is None else groups
    if patients is None:
        return None
    if outcomes.weights is not None:  # a trainer that weights its examples leaves out those without weight
        return np.asarray(patients[list(adapter_of(job.inner).evaluated_rows())])
    is_in_order = outcomes.y is not None and np.array_equal(outcomes.y, test.y)
    return patients if is_in_order else patients[:0]
