"""Evaluate a committed model with a client's trainer, within the limits of its site."""

import time

from fedjob_client._differential.evaluation import check_evaluation
from fedjob_client._differential.tables import check_preparation
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client._training.held_out import held_out_examples
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import evaluate
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluateTask, EvaluationState, EvaluationView
from fedjob_protocol._numerics.scores import pooled_metrics
from fedjob_protocol._numerics.sums import to_fixed


def evaluation_of(job: Loaded, *, site: SitePolicy, model: LoadedModel, task: EvaluateTask) -> EvaluationView:
    """Evaluate a model with a client's trainer, in the worker's thread."""
    check_evaluation(job.config)
    began = time.perf_counter()
    trainer = job.working_trainer(task.columns)
    check_preparation(job.config, trainer, model.preparation)
    (metrics, left_out), meaning = job.meaning.observed(trainer, lambda: evaluate(trainer, model, task))
    return EvaluationView(
        base=task.base,
        state=EvaluationState.DONE,
        metrics=site.shown(metrics),
        examples=held_out_examples(trainer),
        seconds=time.perf_counter() - began,
        reason=Reason.NON_FINITE_METRIC if left_out else None,
        message=NON_FINITE_METRICS + ", ".join(left_out) if left_out else None,
        sums=_sums(job, site),
        meaning=meaning,
    )


def _sums(job: Loaded, site: SitePolicy) -> dict[str, int] | None:
    """Return the sums of a built-in model, if the site allows statistics and every metric that they tell."""
    trainer, is_allowed = job.current_trainer, job.context.disclosure is not None
    found = getattr(trainer, "evaluation_sums", None) if is_allowed and job.config.trainer is None else None
    if not found:
        return None
    if isinstance(trainer, TableTrainer) and not trainer.site.holds_out:
        found = {**found, "trained": found["rows"]}
    try:
        sums = {name: to_fixed(value) for name, value in found.items()}
    except ValueError:  # the model has diverged, which its metrics show
        return None
    told = pooled_metrics(sums) | ({"auc": 0.0} if "yes" in sums else {})
    return sums if site.shown(told) == told else None
