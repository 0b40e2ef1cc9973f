"""Fail a job whose clients disagree about the numbering of their classes, or about their base model.

Their tensors would have equal shapes, so the average would be wrong without any error. Each program therefore reports a
signature of its model (`Meaning`). The aggregator compares those of the updates before each commit. The decision uses
this module for the programs that send no update: those that are ready before round 1, and those that evaluate.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_indices, site_name
from fedjob_operator._core.state.conditions import failed
from fedjob_operator._core.state.context import Context, Step
from fedjob_operator._core.state.observed import MAX_MESSAGE, PodRole
from fedjob_protocol._codes.reasons import ENDS_JOB, Reason
from fedjob_protocol._privacy.secure_api import Purpose
from fedjob_protocol._records.model_signature import Meaning, disagreement
from fedjob_protocol._records.site_names import with_site_names
from fedjob_protocol._steps.api import ClientAnswer
from fedjob_protocol.aggregator_api import FailedClient, RoundRecord

EVALUATOR: Final = -1
"""The index that stands for the evaluator among those of the clients."""


def compare_announced(context: Context) -> Step | None:
    """Fail a job whose ready programs disagree, before it has trained."""
    if context.status.rounds.committed >= 1:
        return None
    return _failure(context, disagreement(_announced(context), partial(_program_name, context.job)))


def compare_evaluations(context: Context, record: RoundRecord) -> Step | None:
    """Fail a job in which an evaluation of a round, or a program that has started since, contradicts the trainings."""
    for client, answer in evaluations_of(context, record):
        if answer.reason in ENDS_JOB:
            return _failure(context, f"{_program_name(context.job, client)}: {answer.message}", Reason(answer.reason))
    return _failure(context, disagreement(_round_signatures(context, record), partial(_program_name, context.job)))


def evaluations_of(context: Context, record: RoundRecord) -> Iterator[tuple[int, ClientAnswer]]:
    """Yield the index and the answer of each program that has evaluated a round."""
    for exchange, replies in context.seen.replies.items():
        if exchange.purpose is not Purpose.EVALUATION or exchange.round != record.round:
            continue
        for (role, index), reply in sorted(replies.items()):
            client = index if role is PodRole.CLIENT else EVALUATOR
            if reply.answer:
                yield client, reply.answer


def _round_signatures(context: Context, record: RoundRecord) -> list[tuple[int, Meaning]]:
    """Return the signatures of a round's trainings and evaluations, and if there are any, those of all ready pods."""
    signatures: list[tuple[int, Meaning]] = [(signature.client, signature) for signature in record.meanings or ()]
    for client, answer in evaluations_of(context, record):
        if signature := getattr(answer.value, "meaning", None):
            signatures.append((client, signature))
    if signatures:
        signatures += _announced(context)
    return signatures


def reported_disagreement(context: Context, failures: Iterable[FailedClient]) -> Step | None:
    """Fail a job in which the aggregator or a participant has found a fault that no other attempt would mend."""
    for failure in failures:
        if failure.reason in ENDS_JOB:
            message = with_site_names(failure.message, partial(_program_name, context.job))
            if message == failure.message:  # it names no sites, so it is a participant's message about itself
                message = f"{_program_name(context.job, failure.client)}: {message}"
            return _failure(context, message, Reason(failure.reason))
    return None


def _announced(context: Context) -> Iterator[tuple[int, Meaning]]:
    """Yield the signatures that the ready clients and the evaluator reported when they started."""
    for pod in context.pods.programs():
        info = context.seen.infos.get(pod.incarnation)
        if info and info.meaning:
            yield pod.index if pod.role is PodRole.CLIENT else EVALUATOR, info.meaning


def _failure(context: Context, message: str | None, reason: Reason = Reason.CLIENTS_DISAGREE) -> Step | None:
    """Return the step that fails the job with the message about a disagreement; ``None`` without a message."""
    return failed(context, context.status, reason, message[:MAX_MESSAGE]) if message else None


def _program_name(job: FederatedJob, client: int) -> str:
    if client == EVALUATOR:
        return "the evaluator"
    return site_name(job, client) if client in client_indices(job.status.layout) else f"client {client}"
