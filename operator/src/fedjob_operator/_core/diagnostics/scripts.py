"""Warn of scripts that do not train or evaluate the job's model, and find a model that they have never changed."""

from collections.abc import Iterator
from typing import Final

from fedjob_operator._api.resolve import scripts_of, traits
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status import MAX_WARNINGS, FederatedJobStatus, JobWarning
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.model_signatures import EVALUATOR, evaluations_of
from fedjob_operator._core.diagnostics.round_warnings import MAX_NAMED
from fedjob_operator._core.state.clients import client_title
from fedjob_operator._core.state.context import Context
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._messages.script_warnings import SCRIPT_WARNINGS, UNCHANGED_REMEDY, script_warning
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol.aggregator_api import Notice, RoundRecord
from fedjob_protocol.wire import MAX_MESSAGE

UNTRAINED: Final = f"every update was all zeros, so the model is unchanged; {UNCHANGED_REMEDY}"


def script_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield the reason and the message of each warning that came with an update."""
    for notice in SCRIPT_WARNINGS:
        updates = [update for update in record.contributors if notice in (update.notices or ())]
        if updates:
            tensors = sorted({name for update in updates for name in update.replaced or ()})[:MAX_NAMED]
            yield notice.value, script_warning(notice, _names(job, [update.client for update in updates]), tensors)


def with_evaluation_warning(context: Context, status: FederatedJobStatus, record: RoundRecord) -> FederatedJobStatus:
    """Add the warning that came with an evaluation. The evaluator sends no update, and the last round has no next."""
    notice = Notice.OTHER_WEIGHTS_EVALUATED
    known = status.warnings or ()
    answers = evaluations_of(context, record)
    clients = [client for client, answer in answers if notice in (getattr(answer.value, "notices", None) or ())]
    if not clients or any(warning.reason == notice for warning in known):
        return status
    message = script_warning(notice, _names(context.job, clients))[:MAX_MESSAGE]
    warning = JobWarning(reason=notice.value, round=record.round, message=message)
    return status.model_copy(update={"warnings": (warning, *known)[:MAX_WARNINGS]})


def must_train(spec: FederatedJobSpec) -> bool:
    """Return whether a job has no use unless its scripts change the model.

    Others may leave it alone: to evaluate a given model, to train only personal layers, or with a user's algorithm.
    """
    has_only_scripts = len(scripts_of(spec)) == len(spec.client_groups)
    has_other_use = spec.model.init_from or spec.model.exclude or spec.strategy.name not in STRATEGIES
    return has_only_scripts and traits(spec).trains and not has_other_use


def is_untrained(spec: FederatedJobSpec, before: FederatedJobStatus, record: RoundRecord) -> bool:
    """Return whether a job that `must_train` has had only updates of zeros, up to this round."""
    if not record.round or not must_train(spec):
        return False
    if record.round > 1 and not ends_untrained(before):
        return False
    trainings = [update for update in record.contributors if update.examples]
    are_zero = [Notice.ZERO_UPDATE in (update.notices or ()) for update in trainings]
    return record.is_zero_total or (bool(are_zero) and all(are_zero))


def ends_untrained(status: FederatedJobStatus) -> bool:
    """Return whether the last committed round `is_untrained`."""
    return bool(status.recent_rounds and status.recent_rounds[-1].is_untrained)


def _names(job: FederatedJob, clients: list[int]) -> str:
    titles = ["the evaluator" if client == EVALUATOR else client_title(job, client) for client in clients]
    return shortened(titles, MAX_NAMED)
