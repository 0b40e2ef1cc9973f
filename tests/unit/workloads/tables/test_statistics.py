"""The survey and the evaluation give the same result from the sites' own answers as from their sums."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._statistics.evaluation import Evaluation, EvaluationSettings
from fedjob_protocol._statistics.interface import EXAMPLES, SCHEMA, Inquiry
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError, Totals
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.support.cohorts import COLUMNS, cohorts, write_table
from tests.unit.client.builders import a_config


def result_of(statistic, state, sites):
    parts = {}
    for index, site in enumerate(sites):
        statistic.check_disclosure(state, site)
        parts[index] = statistic.contribute(state, site)
    state = replace(state, schemas={index: part.get(SCHEMA) for index, part in parts.items()})
    values = {name: {index: part.get(name) for index, part in parts.items()} for name in statistic.ask(state)}
    values |= {name: sum(part.get(name, 0) for part in parts.values()) for name in statistic.layout(state)}
    return statistic.update(state, Totals(values, values.pop(EXAMPLES, {}), len(sites))).result


def table_site(file, columns, positive=1):
    data = {
        "name": "table",
        "path": str(write_table(file, columns)),
        "parameters": {"label": "ill", "positive": [positive]},
    }
    config = a_config(model={"name": "logistic"}, data=data, privacy={"secureAggregation": {}, "columns": COLUMNS})
    table = load_job(config, Settings()).trainer
    return SimpleNamespace(summary=table.summary, summary_sums=table.figures, has_noise=False)


def test_the_survey_gives_one_preparation_and_refuses_sums_that_do_not_fit(tmp_path):
    sites = [table_site(tmp_path / f"{name}.csv", columns) for name, columns in cohorts().items()]
    survey, masked = SurveyStatistic(model="logistic"), Inquiry(question=Question(), is_masked=True)
    _, preparation = result_of(survey, masked, sites)
    assert preparation.features == result_of(survey, Inquiry(question=Question()), sites)[1].features
    with pytest.raises(AlgorithmError, match="positive"):
        result_of(survey, masked, [*sites, table_site(tmp_path / "other.csv", cohorts()["lake"], positive=0)])
    sites[0].has_noise = True
    with pytest.raises(DisclosureError, match="differential privacy"):
        result_of(survey, masked, sites)


@pytest.mark.parametrize("is_masked", [False, True])
def test_the_evaluation_weights_by_examples_and_names_the_clients_that_it_lacks(is_masked):
    def site(loss, examples):
        base = {"round": 1, "digest": "sha256:" + "0" * 64}
        view = EvaluationView(base=base, state="Done", metrics={"loss": loss}, examples=examples)
        return SimpleNamespace(clearance=None, evaluate=lambda *_: view, check_metrics=lambda: None)

    state = Inquiry(question=EvaluationSettings(), is_masked=is_masked, failures={3: "DataError: no file"}, absent=[4])
    result = result_of(Evaluation(), state, [site(1.0, 10), site(2.0, 10), site(4.0, 20)])
    assert (result.metrics, result.examples) == ({"loss": 2.75}, 40)
    assert result.problem == "client 3: DataError: no file; client 4 did not answer in time"
