"""Check what a training pod has answered, and keep only the part that may leave the site.

The pod has applied the same rules, but the job's code runs there and could have undone them. An answer that does not
fit its step raises `PodError`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_agent._pods.failures import SEE_LOG, invalid_answer
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._pods.messages import Outcome
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._tasks.evaluations import allows_sums, evaluation_provenance
from fedjob_client._training.encoding import (
    EncodedUpdate,
    arrays_of,
    checksum_of,
    encode_update,
    header_of,
    schema_of,
    weighted_values,
)
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import all_finite, checked_params
from fedjob_client.errors import NonFiniteError, TrainerError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._messages.client_api import (
    NON_FINITE_METRICS,
    EvaluationState,
    EvaluationView,
    non_finite_metrics,
)
from fedjob_protocol._numerics.scores import NAMES
from fedjob_protocol._numerics.tensor_description import description_of
from fedjob_protocol._numerics.tensors import (
    BLOCK_BYTES,
    HALVES_KEY,
    MAX_HEADER_BYTES,
    DType,
    TensorSchema,
    TensorSpec,
    compare_schema,
    decode,
    header_bytes,
    header_end,
)
from fedjob_protocol._records.local_baseline import CONFUSION, ROC, Baseline
from fedjob_protocol._records.model_signature import Meaning
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.wire import MAX_METRIC_NAME, MAX_METRICS

_NOTICES: Final = frozenset(Notice)


def largest_update(job: Loaded, model: LoadedModel, site: SitePolicy) -> int:
    """Return the most bytes of an answer to a round."""
    size = MAX_HEADER_BYTES + _delta_schema(model).total_bytes
    if job.config.traits.has_site_code:  # its answer may have several parts of the model's size, and further sums
        return 4 * size + site.limits.max_model_bytes
    return size


def initial_model(outcome: Outcome, payload: memoryview, preparation: Preparation | None) -> EncodedUpdate:
    """Return the initial model, with the member's own ``preparation`` of a table."""
    with _checking():
        arrays, metadata = decode(payload)
        params = checked_params(arrays)
        description = description_of(metadata)
    told = _report(outcome.report)
    report = TrainingReport(train_seconds=told.train_seconds, machine=told.machine, meaning=told.meaning)
    return encode_update(params, outcome.examples, report, preparation, description)


def update_of(job: Loaded, outcome: Outcome, payload: memoryview, model: LoadedModel) -> EncodedUpdate:
    """Return the answer to a round. Under masks, the aggregator could not notice a wrong one."""
    with _checking():
        begin = header_end(payload, len(payload))
        blocks = (payload[:begin], *(payload[at : at + BLOCK_BYTES] for at in range(begin, len(payload), BLOCK_BYTES)))
        report = _report(outcome.report).model_copy(update={"spending": None})
        digest = checksum_of(blocks)
        update = EncodedUpdate(
            blocks=blocks, size=len(payload), digest=digest, examples=outcome.examples, report=report
        )
        header = header_of(update)
        has_weights = HALVES_KEY in header.metadata
        if blocks[0] != header_bytes(header.schema, {HALVES_KEY: model.digest} if has_weights else None):
            raise ValueError("the header of its update is not canonical, or has metadata")
        if has_weights:
            _check_halves(header.schema, model)
            update = replace(update, base=model.params)
        if has_weights or not job.config.traits.has_site_code:
            compare_schema(_delta_schema(model), schema_of(update))
        _check_finite(update)
    return update


def evaluation(job: Loaded, site: SitePolicy, task: StepTask, outcome: Outcome, *, tells_words: bool) -> EvaluationView:
    """Return an evaluation with the figures that the site's policy allows."""
    told = outcome.evaluation
    if told is None or len(told.metrics) > MAX_METRICS or any(len(name) > MAX_METRIC_NAME for name in told.metrics):
        raise invalid_answer("it has no evaluation, or too many metrics")
    if told.examples is not None and not 0 <= told.examples < 2**63:
        raise invalid_answer(f"it has evaluated {told.examples} examples")
    assert task.base is not None
    names = non_finite_metrics(told.message)[:MAX_METRICS]
    not_finite = list(site.shown({name[:MAX_METRIC_NAME]: 0.0 for name in names}))
    has_known_sums = told.sums is not None and told.sums.keys() <= NAMES
    may_compare = job.config.baseline is not None and not job.config.keeps_comparison
    return EvaluationView(
        base=task.base,
        state=EvaluationState.DONE,
        metrics=site.shown(told.metrics),
        examples=told.examples,
        seconds=told.seconds,
        reason=Reason.NON_FINITE_METRIC if not_finite else None,
        message=NON_FINITE_METRICS + ", ".join(not_finite) if not_finite else None,
        sums=told.sums if told.sums and has_known_sums and allows_sums(job, site, told.sums) else None,
        meaning=without_names(told.meaning),
        provenance=evaluation_provenance(job) if told.provenance else None,
        baseline=_baseline(job, site, told.baseline, tells_words=tells_words)
        if told.baseline and may_compare
        else None,
    )


def without_names(meaning: Meaning | None) -> Meaning | None:
    """Return a signature as a site may tell it: without the hashes of single classes, which could be guessed."""
    if meaning is None or meaning.classes is None:
        return meaning
    checks = tuple(check[:4] for check in meaning.classes.checks)
    return meaning.model_copy(update={"classes": meaning.classes.model_copy(update={"tags": None, "checks": checks})})


def _baseline(job: Loaded, site: SitePolicy, told: Baseline, *, tells_words: bool) -> Baseline:
    allowed = site.shown(dict.fromkeys((*told.metrics, CONFUSION, ROC), 0.0))  # the policy filters by name
    is_detailed = job.context.disclosure is not None
    problem = told.problem if tells_words or told.problem is None else f"it has no comparison; {SEE_LOG}"
    return Baseline(
        rounds=told.rounds,
        metrics={name: metric for name, metric in told.metrics.items() if name in allowed},
        confusion=told.confusion if is_detailed and CONFUSION in allowed else None,
        roc=told.roc if is_detailed and ROC in allowed else None,
        problem=problem,
    )


def _report(told: TrainingReport) -> TrainingReport:
    notices = tuple(notice for notice in told.notices or () if notice in _NOTICES)
    return told.model_copy(update={"notices": notices or None, "meaning": without_names(told.meaning)})


def _delta_schema(model: LoadedModel) -> TensorSchema:
    specs = (TensorSpec(name=name, dtype=DType.F32, shape=array.shape) for name, array in model.params.items())
    return TensorSchema.of(specs)


def _check_halves(schema: TensorSchema, model: LoadedModel) -> None:
    for spec in schema.tensors:
        if spec.dtype is not DType.F32 and spec.dtype != model.halves.get(spec.name):
            raise ValueError(f"the tensor {spec.name!r} has the type {spec.dtype}, unlike that of the model")


def _check_finite(update: EncodedUpdate) -> None:
    with np.errstate(over="ignore", invalid="ignore"):
        are_sums_finite = all(map(all_finite, arrays_of(update, DType.F64).values()))
        if not are_sums_finite or not all(all_finite(values) for _, values in weighted_values(update)):
            raise NonFiniteError("the update has values that are not finite; a lower learningRate often helps")


@contextmanager
def _checking() -> Iterator[None]:
    try:
        yield
    except NonFiniteError:
        raise
    except Refusal as refusal:
        raise invalid_answer(refusal.detail) from None
    except (ValueError, TrainerError) as error:
        raise invalid_answer(error) from None
