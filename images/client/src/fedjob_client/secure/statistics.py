"""A party's inputs to the secure sums of a survey and of an evaluation."""

import json

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.errors import ColumnError
from fedjob_client.secure.inputs import Input
from fedjob_client.secure.job import SecureJob
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.tasks.evaluations import FETCH_SECONDS, evaluation_of
from fedjob_client.tasks.machine import TrainerFailed
from fedjob_client.tasks.transfer import Transfer, TransferError
from fedjob_protocol.client_api import EvaluationView
from fedjob_protocol.privacy.masks import wide_bytes
from fedjob_protocol.privacy.metric_sums import metric_figures, own_names
from fedjob_protocol.privacy.party_api import SecureEvaluateTask, SecureSurveyTask
from fedjob_protocol.privacy.secure_api import Purpose
from fedjob_protocol.reasons import Reason
from fedjob_protocol.sums import added
from fedjob_protocol.tables.summary import SiteSummary
from fedjob_protocol.tables.totals import survey_layout


async def survey_input(job: SecureJob, task: SecureSurveyTask) -> Input | TrainerFailed:
    """Add up the summaries of some clients."""
    blanks, parts = [], {}
    for client in task.clients:
        found = await job.clients.call(client, "the survey", _figures)
        if isinstance(found, TrainerFailed):
            return found
        blanks.append(found[0])
        parts[client] = found[1]
    blank, total = blanks[0], added(parts.values())
    if any(other != blank for other in blanks):
        return TrainerFailed(reason=Reason.TABLE_MISMATCH, message="the clients of this host differ in their label")
    return Input(
        context=job.context(Purpose.SURVEY, 0, blank),
        terms=job.terms(),
        examples={client: figures["rows"] for client, figures in parts.items()},
        form="wide",
        data=wide_bytes(total.get(name, 0) for name in survey_layout(blank)),
        blank=blank,
    )


def _figures(job: Loaded) -> tuple[SiteSummary, dict[str, int]]:
    if not isinstance(job.trainer, TableTrainer):
        raise ColumnError("its data set is not table, unlike that of the others; a member names it in its policy")
    return job.trainer.figures()


async def evaluation_input(job: SecureJob, transfer: Transfer, task: SecureEvaluateTask) -> Input | TrainerFailed:
    """Add up the evaluations of some clients, without those that fail."""
    number = task.base.round
    try:
        model = await transfer.load_with_retries(task.origin, seconds=FETCH_SECONDS)
    except TransferError as error:
        return TrainerFailed(reason=Reason.TRANSFER_FAILED, message=error.message)

    def work(loaded: Loaded) -> tuple[EvaluationView, str | None]:
        return evaluation_of(loaded, site=job.site, model=model, task=task), job.terms()

    examples, parts, failures, terms, what = {}, [], [], None, f"evaluation of round {number}"
    for client in task.clients:
        found = await job.clients.call(
            client, what, work, step=(number, 1), columns=task.columns, preparation=model.preparation
        )
        if isinstance(found, TrainerFailed):
            failures.append(found)
        else:
            view, terms = found
            examples[client] = 1 if view.examples is None else view.examples
            parts.append(metric_figures(view))
    if not parts:
        return failures[0]
    total = added(parts)
    return Input(
        context=job.context(Purpose.EVALUATION, number, task.base, task.batch_size, task.parameters),
        terms=terms,
        examples=examples,
        form="metrics",
        data=json.dumps(total).encode(),
        names=own_names(total),
    )
