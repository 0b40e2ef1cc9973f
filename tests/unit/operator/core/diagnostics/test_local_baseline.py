"""``training.localBaseline``: its rules, the verdicts in the status, and its part of the report."""

import csv
import io

import pytest

from fedjob_operator._api.stateless import has_state_claims
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config
from fedjob_operator._core.diagnostics.local_baseline import baseline_after, judged
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.tasks import training_config
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.figures import figures
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.spreadsheet import as_csv
from fedjob_operator._report.webpage import as_html
from fedjob_operator._validation.local_baseline import PATH
from fedjob_operator._validation.rules import local_problems, unsupported_on_cluster
from fedjob_protocol._records.baseline_verdict import Finding
from fedjob_protocol._records.local_baseline import Baseline
from fedjob_protocol.aggregator_api import ClientEvaluation
from tests.support.builders import a_job, record
from tests.support.runs import manifest

TABLE = {"name": "table", "path": "a.csv", "parameters": {"label": "ill"}}
NEWTON = {"model": {"name": "logistic"}, "data": TABLE, "strategy": {"name": "Newton", "parameters": {"ridge": 2}}}
SETTING = {"training": {"localBaseline": True}, "evaluation": {"modes": ["Clients"]}}
KEPT = {"privacy": {"secureAggregation": {}}, "clientGroups": [{"name": "c", "external": {"minClients": 3}}]}


def problems(**spec):
    usual = {"rounds": 3, "model": {"name": "mlp"}, "data": {"name": "digits"}, **SETTING}
    job = FederatedJob.model_validate(
        manifest("job", **usual | {"clientGroups": [{"name": "c", "replicas": 3}]} | spec)
    )
    found = [
        [at.message for at in each if at.path == PATH]
        for each in (local_problems(job), unsupported_on_cluster(job.spec))
    ]
    assert found[0] == found[1]
    return found[0]


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"strategy": {"name": "Study", "parameters": {"formula": "ill ~ age"}}}, "a study with a formula"),
        ({"strategy": {"name": "own:Sums", "traits": {"trains": False}}}, "own:Sums trains none"),
        ({"privacy": {"secureAggregation": {}}}, "the group c has no site to show them"),
        (
            {"privacy": {"differential": {"unit": "Record", "noiseMultiplier": 1, "clipNorm": 1, "maxEpsilon": 9}}},
            "to hide",
        ),
        ({"evaluation": {}}, "add Clients to spec.evaluation.modes"),
        ({"clientGroups": [{"name": "c", "replicas": 2, "trainer": "fedjob_client.flower:App"}]}, "Flower"),
        ({"model": {"name": "mlp", "initFrom": {"file": "m"}}, "roundPolicy": {"clientsPerRound": 2}}, "only round 1"),
        (NEWTON | {"data": TABLE | {"parameters": {"label": "ill", "heldOut": 0}}}, "heldOut is 0"),
    ],
)
def test_a_job_without_a_fair_comparison_is_refused(spec, words):
    (message,) = problems(**spec)
    assert words in message
    assert problems(**spec | {"training": {"localBaseline": False}}) == []


@pytest.mark.parametrize("spec", [{}, NEWTON, {"strategy": {"name": "Scaffold"}}, {"clientPods": "PerRound"}])
def test_other_jobs_may_have_it(spec):
    assert problems(**spec) == []


def test_with_secure_sums_members_judge_by_the_objective_and_the_report_says_where():
    assert problems(**KEPT) == []
    job = job_with(**KEPT, objective={"metric": "clients/error", "mode": "Min"})
    goal = client_config(job, role=PodRole.CLIENT, index=1).baseline.goal
    assert (goal.metric, goal.is_higher_better) == ("error", False)
    records = [record(0), record(1, 0, 1, 2, expects_evaluation=True)]
    status, report = baseline_after(job, None, records[1]), report_of(JobResults.of(job, records, None))
    assert (status.round, status.undecided, status.message) == (1, 0, report.local_baseline.summary)
    assert "Each site has its own comparison" in as_html(report)
    assert "Verdict" not in as_html(report)
    assert "no site has sent" in as_csv(report)


def job_with(**spec):
    return a_job().clients(3).having(**SETTING | spec).accepted().build()


def test_clients_get_the_setting_and_claims():
    job = job_with(**NEWTON)
    assert client_config(job, role=PodRole.CLIENT, index=1).baseline.ridge == 2
    assert client_config(job, role=PodRole.EVALUATOR, index=0).baseline is None
    plain = job_with(training={"localBaseline": False})
    assert "baseline" not in client_config(plain, role=PodRole.CLIENT, index=1).model_dump_json()
    assert [has_state_claims(spec, spec.client_groups[0]) for spec in (job.spec, plain.spec)] == [True, False]


def baseline(rounds=2, **differences):
    metrics = {name: {"federated": 0.8, "alone": 0.7, "differenceInterval": at} for name, at in differences.items()}
    matrix = [[40, None], [5, 10]]
    confusion = {"federated": matrix, "alone": matrix, "minCell": 5}
    roc = {"federated": [(0, 0), (0.2, 0.9), (1, 1)], "alone": [(0, 0), (1, 1)], "minCell": 5}
    return Baseline(rounds=rounds, metrics=metrics, confusion=confusion, roc=roc)


HIGHER, LOWER, EITHER = (0.01, 0.2), (-0.2, -0.01), (-0.01, 0.2)


@pytest.mark.parametrize(
    ("differences", "finding", "metric"),
    [
        ({"accuracy": HIGHER, "loss": EITHER}, Finding.FEDERATED, "accuracy"),
        ({"loss": LOWER}, Finding.FEDERATED, "loss"),
        ({"eval_loss": HIGHER}, Finding.ALONE, "eval_loss"),
        ({"accuracy": HIGHER, "auc": EITHER, "loss": LOWER}, Finding.UNCLEAR, "auc"),
        ({"auc": None, "accuracy": LOWER}, Finding.ALONE, "accuracy"),
        ({"accuracy": HIGHER, "loss": HIGHER}, Finding.MIXED, "accuracy"),
        ({"accuracy": (0, 0.1)}, Finding.UNCLEAR, "accuracy"),
        ({"skill": HIGHER, "loss": None}, Finding.UNTESTED, "loss"),
        ({}, Finding.MISSING, None),
    ],
)
def test_only_an_interval_without_zero_names_a_winner(differences, finding, metric):
    assert judged(job_with(), baseline(**differences)) == (finding, metric)


def test_the_objective_decides_first():
    job = job_with(objective={"metric": "clients/error", "mode": "Min"})
    assert judged(job, baseline(accuracy=EITHER, error=HIGHER)) == (Finding.ALONE, "error")


def evaluated(number, baselines, *, examples=(60, 70, 80), trained=(0, 1, 2), **fields):
    clients = [
        ClientEvaluation(client=at, examples=examples[at], metrics={"accuracy": 0.8}, baseline=each)
        for at, each in enumerate(baselines)
    ]
    return record(number, *trained, expects_evaluation=True, client_evaluations=clients, **fields)


THREE = baseline(accuracy=HIGHER), baseline(accuracy=LOWER), baseline(accuracy=HIGHER)


def test_status_and_report_leave_out_a_client_that_has_lost_its_model():
    job, status = job_with(), None
    records = [record(0), record(1, 0, 1, 2, lost_state=(2,)), evaluated(2, THREE, trained=(0, 2))]
    for each in records:
        status = baseline_after(job, status, each)
    assert (status.round, status.federated_better, status.alone_better, status.undecided) == (2, 1, 1, 1)
    assert status.message == "federated better at clients-0; alone better at clients-1; not compared at clients-2"
    found = report_of(JobResults.of(job, records, None)).local_baseline
    assert found.summary == status.message
    assert (found.sites[2].metrics, "lost its state" in found.sites[2].problem) == ({}, True)
    assert (found.sites[1].rounds_alone, found.sites[1].rounds_counted) == (2, 1)
    assert found.caveats[-1].endswith("did not count: 1.")


def test_every_format_has_the_figures_but_not_those_of_a_hidden_site():
    records = [record(0), *(evaluated(number, THREE, examples=(3, 70, 80)) for number in (1, 2))]
    report = report_of(JobResults.of(job_with(), records, None))
    small, cover, shown = report.local_baseline.sites
    for site in (small, cover):
        assert (site.is_hidden, site.metrics, site.confusion, site.roc, site.history) == (True, {}, None, None, ())
    assert (shown.metrics["accuracy"].difference, len(shown.history)) == (0.1, 2)
    assert figures(report).keys() == {"alone-rounds-3", "alone-roc-3"}
    page = as_html(report)
    assert (page.count("Confusion matrix"), page.count("0.010 to 0.200")) == (2, 2)
    assert "favours the model trained alone" in page
    lines = [line for line in csv.reader(io.StringIO(as_csv(report))) if line[0].startswith("localBaseline")]
    assert ["localBaseline", "accuracy", "", "clients-2", "differenceLow", "0.01"] in lines
    assert ["localBaselineConfusion", "0", "1", "clients-2", "alone", ""] in lines
    assert {line[4] for line in lines if line[3] == "clients-0"} == {
        "verdict",
        "metric",
        "isHidden",
        "roundsAlone",
        "roundsCounted",
    }


def test_the_report_applies_its_own_limit_to_a_site_with_a_lower_one():
    exact = [[41, 4], [0, 8]]
    own = baseline(accuracy=HIGHER).model_dump()
    own |= {"confusion": {"federated": exact, "alone": exact, "min_cell": 1}, "roc": own["roc"] | {"min_cell": 1}}
    site = report_of(JobResults.of(job_with(), [record(0), evaluated(1, [own])], None)).local_baseline.sites[0]
    assert (site.confusion.alone, site.roc) == (((40, None), (None, 10)), None)


def test_matrices_without_a_count_give_way_to_a_sentence():
    hidden = [[None, None], [None, None]]
    own = baseline(accuracy=HIGHER).model_dump() | {"confusion": {"federated": hidden, "alone": hidden, "min_cell": 5}}
    page = as_html(report_of(JobResults.of(job_with(), [record(0), evaluated(1, [own])], None)))
    assert ("Confusion matrix" in page, "too few held-out examples for confusion" in page) == (False, True)


def test_false_stays_in_the_manifest_and_out_of_the_tasks():
    job = job_with(training={"localBaseline": False})
    assert dump(job.spec.training)["localBaseline"] is False
    assert "localBaseline" not in dump(training_config(job, round_number=1, index=0))
