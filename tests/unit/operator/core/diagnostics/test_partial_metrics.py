"""A metric that is not finite at some clients."""

import pytest

from fedjob_operator._core.diagnostics.status_warnings import with_warnings
from fedjob_protocol._messages.client_api import NON_FINITE_METRICS
from fedjob_protocol._statistics.evaluation import combined
from fedjob_protocol.aggregator_api import ClientEvaluation
from tests.support.builders import a_job, record

WHOLE = {"metrics": {"loss": 0.4, "auc": 0.9}}
WITHOUT_AUC = {"metrics": {"loss": 0.6}, "problem": f"{NON_FINITE_METRICS}auc"}


def messages(*answers):
    result = combined([ClientEvaluation(client=index, examples=20, **answer) for index, answer in enumerate(answers)])
    evaluated = {"metrics": result.metrics, "client_evaluations": result.clients, "spread": result.spread}
    warnings = with_warnings(a_job().clients(2).build(), (), record(1, 0, 1).model_copy(update=evaluated))
    return [warning.message for warning in warnings if warning.reason == "MetricNotFinite"]


def test_the_warning_names_the_metric_and_the_client():
    (message,) = messages(WHOLE, WITHOUT_AUC)
    assert message.startswith("the evaluation of round 1 gave no finite auc at client 1, so")


@pytest.mark.parametrize("answer", [WHOLE, WITHOUT_AUC])
def test_a_metric_of_all_clients_or_of_none_needs_no_such_warning(answer):
    assert messages(answer, answer) == []
