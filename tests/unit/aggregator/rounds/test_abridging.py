"""The views of the largest rounds fit a released operator's limit, and give the warnings of the whole record."""

import pytest

from fedjob_aggregator._rounds.views import committed_view
from fedjob_operator._core.diagnostics.status_warnings import non_finite_loss, with_warnings
from fedjob_operator._core.state.context import LOCAL, Context
from fedjob_operator._core.steps.retries import _describe_failures
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS
from fedjob_protocol._records.round_states import RoundState
from fedjob_protocol._statistics.evaluation import combined
from fedjob_protocol.aggregator_api import (
    MAX_CLIENT_EVALUATIONS,
    MAX_EVALUATION_BYTES,
    MAX_PARTICIPANTS,
    ClientEvaluation,
    EvaluationReport,
    Notice,
)
from fedjob_protocol.wire import MAX_MESSAGE, MAX_METRIC_NAME, MAX_METRICS
from tests.support.builders import EPOCH, a_job, chain_digest, contribution, failure, record, seen

RELEASED_LIMIT = 8 << 20
CLIENTS = range(MAX_PARTICIPANTS)
LAST = CLIENTS[-1]
METRICS = {f"{number:02}".ljust(MAX_METRIC_NAME, "x"): 1 / (number + 1.37) for number in range(MAX_METRICS)}
JOB = a_job().clients(len(CLIENTS), trainer="own:Trainer", clientsPerPod=1000).accepted().build()


def fitting_view(done):
    view = committed_view("boot", done, RoundState.EVALUATED)
    assert len(view.model_dump_json(by_alias=True).encode()) < RELEASED_LIMIT
    return view


def test_a_small_round_is_whole():
    done = record(1, 0, 1, failed=[failure(2)], client_evaluations=[ClientEvaluation(client=0, metrics=METRICS)])
    assert fitting_view(done).record == done


@pytest.mark.costly
def test_the_most_clients_and_metrics_keep_their_warnings():
    usual = {"metrics": METRICS, "machine": "m" * 256, "notices": ("NotDeterministic", "Rounded"), "labels": (9,) * 100}
    contributors = [contribution(client).model_copy(update=usual) for client in CLIENTS]
    odd = {"notices": (Notice.ZERO_UPDATE,), "unread": ("epochs",)}
    peak = {min(METRICS): 7.0}
    contributors[LAST] = contributors[LAST].model_copy(update={**odd, "examples": 0, "metrics": peak})
    evaluations = [
        ClientEvaluation(client=client, examples=5, metrics=METRICS, problem="p" * MAX_MESSAGE)
        for client in range(MAX_CLIENT_EVALUATIONS - 1)
    ]
    evaluations.append(ClientEvaluation(client=LAST, examples=5, problem=NON_FINITE_METRICS + "loss"))
    done = record(1).model_copy(update={"contributors": contributors, "client_evaluations": evaluations})

    abridged = fitting_view(done).record

    warnings = with_warnings(JOB, (), abridged)
    assert warnings == with_warnings(JOB, (), done)
    assert {"ZeroUpdate", "NoExamples"} < {item.reason for item in warnings}
    assert non_finite_loss(JOB.spec, abridged) == f"the metric loss of client {LAST}"
    assert abridged.contributors[LAST].metrics == peak
    report = EvaluationReport(job_uid="job", term=1, digest=chain_digest(1), clients=evaluations)
    assert MAX_JSON_BODY_BYTES < len(report.model_dump_json(by_alias=True)) < MAX_EVALUATION_BYTES


@pytest.mark.costly
@pytest.mark.parametrize("are_alike", [True, False])
def test_the_most_failures_keep_their_reasons_and_the_telling_messages(are_alike):
    failures = [failure(client, message=f"{0 if are_alike else client}".ljust(MAX_MESSAGE, "誤")) for client in CLIENTS]
    failures[LAST - 1] = failure(LAST - 1, Reason.TRANSFER_FAILED, "status 413")
    failures[LAST] = failure(LAST, message="the cause")

    view = fitting_view(record(1, failed=failures))

    assert [(item.client, item.reason) for item in view.failed] == [(item.client, item.reason) for item in failures]
    context = Context(job=JOB, seen=seen().observed, now=EPOCH, platform=LOCAL)
    assert _describe_failures(context, view.failed) == _describe_failures(context, failures)


def test_an_evaluation_beyond_the_first_thousand_is_recorded_if_it_causes_a_warning():
    answers = [ClientEvaluation(client=client, metrics={"loss": 1.0}) for client in range(2000)]
    answers.append(ClientEvaluation(client=LAST, examples=5, problem=NON_FINITE_METRICS + "loss"))

    recorded = [answer.client for answer in combined(answers).clients]

    assert recorded == [*range(MAX_CLIENT_EVALUATIONS - 1), LAST]
