"""Evaluate a committed model on a client's held-out examples, within the limits of its site.

The operator asks for this between rounds. The answer has the trainer's metrics, without those that the site's policy
hides. For a built-in model it also has the sums behind them, such as the number of correct predictions. From the sums
of all clients, the operator computes the metrics that the pooled data would give.
"""

import time
from collections.abc import Mapping

from fedjob_client._adapter import adapter_within
from fedjob_client._differential.evaluation import check_evaluation
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import evaluate
from fedjob_client._training.wrappers import inner_trainer, personal_of, prepare
from fedjob_client.data.dataset import Dataset
from fedjob_client.trainer import Trainer
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS, EvaluationState, EvaluationView
from fedjob_protocol._numerics.scores import pooled_metrics
from fedjob_protocol._numerics.sums import to_fixed
from fedjob_protocol._records.provenance import Provenance
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import Role


def evaluation_of(job: Loaded, *, site: SitePolicy, model: LoadedModel, task: StepTask) -> EvaluationView:
    """Evaluate a model with a client's trainer, in the worker's thread."""
    check_evaluation(job.config)  # refuses metrics that would reveal what differential privacy hides
    assert task.base is not None
    began = time.perf_counter()
    trainer = job.working_trainer(task.columns)
    prepare(trainer, model.preparation)
    if (personal := personal_of(trainer)) and not personal.is_trained:  # it has no model of its own yet
        return EvaluationView(base=task.base, state=EvaluationState.DONE, examples=0)
    # The meaning is a signature of the trainer's classes and frozen weights, in which all clients have to agree.
    result, meaning = job.meaning.observed(trainer, lambda: evaluate(trainer, model, task))
    metrics, not_finite = result
    return EvaluationView(
        base=task.base,
        state=EvaluationState.DONE,
        metrics=site.shown(metrics),
        examples=held_out_examples(trainer),
        seconds=time.perf_counter() - began,
        reason=Reason.NON_FINITE_METRIC if not_finite else None,
        message=NON_FINITE_METRICS + ", ".join(not_finite) if not_finite else None,
        sums=_sums(job, site),
        meaning=meaning,
        provenance=evaluation_provenance(job),
    )


def evaluation_provenance(job: Loaded) -> Provenance | None:
    """Return the fingerprints on which the metrics depend. The aggregator compares those of a client's data."""
    told = job.provenance.told
    data = told.data_fingerprint if job.config.role is Role.EVALUATOR else None
    code = told.trainer_fingerprint
    return Provenance(data_fingerprint=data, trainer_fingerprint=code) if data or code else None


def held_out_examples(trainer: Trainer) -> int | None:
    """Return the number of examples in the last evaluation, by which the job weights its metrics, if it is known.

    A trainer may state it as ``num_test_examples``, and a `TorchTrainer` counts its test loader. Otherwise it is the
    size of the test split that the trainer has loaded, if all data sets among its attributes agree on that.
    """
    for count in (getattr(trainer, "num_test_examples", None), adapter_within(trainer).test_examples):
        if count is not None:
            return int(count)
    attributes = getattr(inner_trainer(trainer), "__dict__", {})
    splits = (value.loaded_test for value in attributes.values() if isinstance(value, Dataset))
    counts = {len(split) for split in splits if split is not None}
    return counts.pop() if len(counts) == 1 else None


def _sums(job: Loaded, site: SitePolicy) -> dict[str, int] | None:
    """Return the sums of a built-in model, if the site allows them."""
    is_built_in = job.config.trainer is None
    totals = getattr(job.current_trainer, "evaluation_sums", None) if is_built_in else None
    if not totals:
        return None
    if job.table is not None and not job.table.holds_out:
        totals = {**totals, "trained": totals["rows"]}  # the model was evaluated on its training rows
    try:
        sums = {name: to_fixed(value) for name, value in totals.items()}
    except ValueError:  # the model has diverged, which its metrics show
        return None
    return sums if allows_sums(job, site, sums) else None


def allows_sums(job: Loaded, site: SitePolicy, sums: Mapping[str, int]) -> bool:
    """Return whether a model is built in, and the site allows statistics and every metric that follows from sums."""
    if job.context.disclosure is None or job.config.trainer is not None:
        return False
    revealed = dict(pooled_metrics(sums))
    is_binary_classifier = "yes" in sums
    if is_binary_classifier:  # its sums also reveal the AUC; the policy looks only at the name
        revealed["auc"] = 0.0
    return site.shown(revealed) == revealed
