"""An installation without workloads refuses what needs one, and keeps what one has stored."""

import pytest
from pydantic import TypeAdapter, ValidationError

from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._validation.contradictions import spec_problems
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._federation.analyses import ListedAnalysis, covers
from fedjob_protocol._federation.workload import Sample
from fedjob_protocol._registry import workloads
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._steps.loading import load
from fedjob_protocol.aggregator_api import StrategySettings
from fedjob_protocol.algorithms import Result


@pytest.fixture(autouse=True)
def _without_workloads(monkeypatch):
    monkeypatch.setattr(workloads, "is_installed", lambda _: False)


@pytest.mark.parametrize(
    ("model", "strategy", "data", "refused"),
    [
        ("logistic", "FedAvg", "synthetic-logistic", []),
        ("logistic", "FedAvg", "csv", ["spec.data.name"]),
        ("trees", "FedAvg", "table", ["spec.model.name", "spec.data.name"]),
        ("none", "Study", "table", ["spec.strategy.name", "spec.data.name"]),
    ],
)
def test_the_operator_names_each_field_that_needs_one(model, strategy, data, refused):
    names = {"model": {"name": model}, "strategy": {"name": strategy}, "data": {"name": data}}
    spec = FederatedJobSpec.model_validate({"rounds": 1, "clientGroups": [{"name": "a", "replicas": 2}], **names})
    problems = spec_problems(spec)
    assert [problem.path for problem in problems] == refused
    assert all("install fedjob with its workloads" in problem.message for problem in problems)


def test_the_aggregator_refuses_its_strategy():
    with pytest.raises(Refusal, match="strategy Newton: this installation lacks the code for tables"):
        load(StrategySettings(name="Newton", parameters={"ridge": 0.125}))


def test_a_client_refuses_a_survey():
    with pytest.raises(ValidationError, match="lacks the code for Survey"):
        StepTask(job_uid="job", purpose="Survey", round=0, clients=(0,))


def test_no_list_covers_an_analysis():
    analysis = ListedAnalysis(name="it", model="logistic", label="ill").analysis("patients")
    assert not covers(analysis, analysis, Sample())
    with pytest.raises(ValueError, match="lacks the code for studies"):
        ListedAnalysis(name="it", formula="ill ~ age").analysis("patients")


def test_a_stored_result_of_a_study_is_written_as_it_was_read():
    stored = b'{"kind":"Study","title":"Study","flow":{"offered":3,"byClient":[1,2]},"regression":null}'
    adapter = TypeAdapter(Result)
    assert adapter.dump_json(adapter.validate_json(stored), by_alias=True) == stored
