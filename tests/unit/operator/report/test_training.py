"""The curves and settings in the report of a training."""

from xml.etree import ElementTree as ET

import pytest

from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.figures import figures
from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.learning import training_history
from fedjob_operator._report.plain_text import as_plain_text
from fedjob_operator._report.spreadsheet import as_csv
from fedjob_operator._report.webpage import as_html
from fedjob_protocol._tables.summary import (
    TableSurvey,
)
from fedjob_protocol.aggregator_api import Judgement
from fedjob_workloads._tables.paper.characteristics import hidden_classes
from tests.support.builders import a_job, contribution, record
from tests.unit.operator.report.test_figures import category, site

HOSTILE = "../<img src=x>"


def trained(number, examples=(10, 30), **fields):
    updates = [
        contribution(client).model_copy(update={"examples": count, "metrics": {"loss": (1 + 4 * client) / number}})
        for client, count in enumerate(examples)
    ]
    metrics = {"accuracy": number / 10, HOSTILE: 1 / number}
    return record(number, contributors=updates, metrics=metrics, evaluation_examples=50, **fields)


def report(job, records=None):
    records = [record(0, 0), *(records or (trained(1), trained(2)))]
    return report_of(JobResults.of(job.committed(len(records) - 1).build(), records, None))


def script(*args, **group):
    return {"name": "north", "replicas": 2, "trainer": "train.py", "args": list(args), **group}


def test_every_format_has_curves_and_settings_and_a_metric_s_name_stays_text():
    document = report(a_job().evaluated().having(training={"learningRate": 0.05, "localSteps": 7}))
    assert [(entry.round, entry.metrics["loss"]) for entry in document.training_history] == [(1, 4.0), (2, 2.0)]
    expected = {"data": "digits", "learningRate": 0.05, "localSteps": 7, "batchSize": 32, "strategy": "FedAvg"}
    assert document.settings.items() >= (expected | {"clients": 3}).items()
    assert "epochs" not in document.settings
    assert "on the evaluator's held-out examples of digits (n = 50)." in document.methods
    assert "patients" not in document.methods
    drawn = figures(document)
    assert list(drawn) == ["rounds-training-loss", "rounds-accuracy", "rounds-2"]
    assert HOSTILE in ET.fromstring(drawn["rounds-2"]).itertext()
    page = as_html(document)
    assert (page.count("<polyline"), "<img" in page, "learningRate" in page) == (3, False, True)
    assert '"trainingHistory","2","","","loss",2.0' in as_csv(document)
    assert '"learningRate",0.05' in as_csv(document)
    assert "learningRate 0.05" in as_plain_text(document)


def test_the_training_loss_leaves_out_rejected_updates_and_few_examples():
    rejected = [Judgement(client=1, verdict="Rejected")]
    document = report(a_job(), [trained(1, judgements=rejected), trained(2, examples=(1, 2))])
    assert [(entry.round, entry.metrics["loss"]) for entry in document.training_history] == [(1, 1.0)]


@pytest.mark.parametrize(("events", "rounds"), [((20, 20), [1, 2]), ((20, 2), [1]), ((1, 2), [])], ids=str)
def test_the_training_loss_is_hidden_where_table_one_hides_a_class(events, rounds):
    sites = [site(str(index), category([60]), [60 - count, count]) for index, count in enumerate(events)]
    records = [record(0, 0, survey=TableSurvey(sites=sites)), trained(1), trained(2, examples=(0, 30))]
    results = JobResults(job=a_job().build(), records=records, preparation=None, tensors={})
    assert [entry.round for entry in training_history(results, hidden_classes(sites))] == rounds


def test_a_script_has_its_arguments_without_secrets_and_no_default_that_it_ignores():
    arguments = ("--lr", "3e-4", "--hf-token", "s3", "db.password=s3", "https://a:s3@b/c", "--max-tokens", "9", "a b")
    settings = report(a_job().having(clientGroups=[script(*arguments)], training={"epochs": 3})).settings
    secrets = "--hf-token (withheld) db.password=(withheld) (withheld)"
    assert settings["args"] == f"--lr 3e-4 {secrets} --max-tokens 9 (withheld)"
    assert (settings["trainer"], settings["epochs"]) == ("train.py", 3)
    assert settings.keys().isdisjoint({"learningRate", "batchSize", "optimizer"})


def test_sites_do_not_read_the_arguments_of_another_group():
    outside = script("--shared", name="sites", replicas=None, external={"minClients": 1})
    settings = report(a_job().having(clientGroups=[script("/our/files"), outside])).settings
    assert (settings["args of north"], settings["args of sites"]) == ("(withheld)", "--shared")


def test_a_fine_tuned_model_has_one_table_of_settings_without_the_folder_of_its_base():
    model = {"name": "text-classifier", "parameters": {"base": "/our/files/bert"}}
    job = a_job().having(model=model, data={"name": "texts", "path": "/our/files/texts.csv"}).committed(2).build()
    sites = [site(name, category([60]), [30, 30]) for name in ("north", "south")]
    records = [record(0, 0, survey=TableSurvey(sites=sites)), trained(1), trained(2)]
    document = report_of(JobResults(job=job, records=records, preparation=None, tensors={}))
    page = as_html(document)
    assert [page.count(text) for text in (">learningRate<", ">clients<", ">bert<", "/our/files")] == [1, 1, 1, 0]
    assert as_csv(document).count('"learningRate"') == 1
