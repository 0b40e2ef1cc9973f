"""The report of boosted trees, from a forest whose splits and gains are written out here."""

import asyncio
import csv
import html
import io
import json
import re
from xml.etree import ElementTree as ET

import numpy as np
import pytest

import fedjob
from fedjob_client._program.service import load_job
from fedjob_client.settings import Settings
from fedjob_operator._api.status_models import BestModel
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._report import sharing
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.job_results import JobResults
from fedjob_protocol._codes.routes import model_path
from fedjob_protocol._federation.jobs import JobFile
from fedjob_protocol._numerics.sums import to_fixed
from fedjob_protocol._numerics.tensors import encode, sha256_of
from fedjob_protocol.aggregator_api import RoundLog
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._trees.boosting.forest import NODE_FIELDS, Forest
from tests.support.builders import a_job, chain_digest, record
from tests.support.cohorts import cohorts, study
from tests.support.report_transfer import assert_survives_transfer

LOSSES = [0.6, 0.5, 0.45, 0.47, 0.48]
STUMPS = [("age", 30.123), ("weight <kg>", 10.0), ("age", 20.0)]


def stumps(preparation, splits):
    forest, keys = Forest.empty(preparation), [feature.key for feature in preparation.inputs]
    for key, gain in splits:
        for _ in range(forest.outputs):
            nodes = {"columns": [keys.index(key), -1, -1], "gains": [gain, 0, 0]} if key else {"columns": [-1]}
            size = len(nodes["columns"])
            forest = forest.with_nodes({name: [0] * size for name in NODE_FIELDS} | nodes | {"sizes": [size]})
    return forest


def stored(folder, *, splits=STUMPS, losses=LOSSES, best=3, rows=90, sites=None, **parameters):
    sites = {
        name: {{"age": "Age", "weight": "Weight <kg>"}.get(key, key): values for key, values in columns.items()}
        for name, columns in (sites or cohorts()).items()
    }
    spec = study(folder, sites, "trees", parameters, rounds=2000, strategy={}, evaluation={})["spec"]
    job = a_job().having(**spec | {"model": {"name": "trees", "parameters": {"depth": 1}}}).committed(len(losses))
    configs = [client_config(job.build(), role=PodRole.CLIENT, index=index) for index in range(len(sites))]
    survey, preparation = survey_here({each.group: load_job(each, Settings()).trainer for each in configs})
    if best:
        status = {"best": BestModel(round=best, value=losses[best - 1], digest=chain_digest(best))}
        job = job.objective("loss", "Min").having(stop={"patienceRounds": 2})
        job = job.with_status(**status, reason="NoImprovement")
    records = [record(0, 0, survey=survey)]
    records += [
        record(at, 0, 1, 2, metrics={"loss": loss}, evaluation_examples=rows) for at, loss in enumerate(losses, 1)
    ]
    model = encode(stumps(preparation, splits).tensors(), preparation.metadata)
    return job.build(), records, bytes(model)


def report(folder, **settings):
    return fedjob.Report(report_of(JobResults.of(*stored(folder, **settings))))


def test_the_report_describes_the_best_model_and_draws_all_trees(tmp_path):
    found = report(tmp_path)
    whole, trees = found.to_dict(), found.importance.details
    assert (whole["round"], whole["digest"], whole["metrics"]["overall"]) == (3, chain_digest(3), {"loss": 0.45})
    assert (whole["title"], whole["warnings"]) == ("Gradient-boosted trees to predict ill = 1", [])
    assert (trees["rounds"], trees["roundsBuilt"], trees["settings"]["depth"]) == (3, 5, 1)
    assert [(each["rounds"], each["metrics"]["loss"]) for each in trees["curve"]] == [*enumerate(LOSSES, 1)]
    for words in (
        "logistic loss built 5 trees",
        "not improved for 2 rounds",
        "first 3 trees",
        "not filled",
        "optimistic",
    ):
        assert words in found.methods
    assert not any(words in found.methods for words in ("standardised", "indicators", "FedAvg"))


def test_each_format_has_the_importance_under_the_names_of_the_files(tmp_path):
    found = report(tmp_path)
    assert [tuple(each.values()) for each in found.importance][:3] == [
        ("Age", 50.1, 83.4, 2),
        ("Weight <kg>", 10.0, 16.6, 1),
        ("smoker", 0.0, 0.0, 0),
    ]
    assert ["importance", "Weight <kg>", "", "", "gain", "10.0"] in csv.reader(io.StringIO(found.to_text("csv")))
    assert ["treeCurve", "4", "", "", "loss", "0.47"] in csv.reader(io.StringIO(found.to_text("csv")))
    assert "<kg>" not in found.to_text()
    assert "has 3 of the 5 that were built" in html.unescape(found.to_text())
    texts = {name: [*ET.fromstring(svg).itertext()] for name, svg in found.figures.items()}
    assert {"Weight <kg>", "83.4 %"} <= {*texts["importance"]}
    assert "Trees" in texts["trees"]


def test_without_an_objective_all_trees_count_with_those_of_an_earlier_model(tmp_path):
    found = report(tmp_path, losses=[0.5, 0.6], best=None)
    assert [each["rounds"] for each in found.importance.details["curve"]] == [2, 3]
    assert "The first 1 tree came from an earlier model" in found.methods
    assert "optimistic" not in found.methods


@pytest.mark.parametrize(
    ("parameters", "words"),
    [({"label": "year"}, "softmax loss built 5 trees for each of the 4 classes"), ({"numeric": ["ill"]}, "squared")],
)
def test_the_methods_name_the_loss(tmp_path, parameters, words):
    assert words in report(tmp_path, **parameters).methods


def test_a_long_curve_is_thinned_but_keeps_the_model(tmp_path):
    curve = report(tmp_path, losses=np.linspace(0.6, 0.3, 1000).tolist()).importance.details["curve"]
    assert (len(curve), curve[0]["rounds"], curve[-1]["rounds"]) == (201, 3, 1000)


@pytest.mark.costly
@pytest.mark.parametrize("yes", [2, 30])
def test_the_sites_get_the_same_report_from_a_log_that_is_too_long_to_keep(tmp_path, monkeypatch, yes):
    job, records, model = stored(tmp_path, losses=np.linspace(0.6, 0.3, 300).tolist())
    best = job.status.best.model_copy(update={"digest": sha256_of(model)})
    job = job.model_copy(update={"status": job.status.model_copy(update={"best": best})})
    records[3] = records[3].model_copy(update={"digest": best.digest})
    records[300] = records[300].model_copy(update={"sums": {"yes": to_fixed(yes), "no": to_fixed(60)}})
    records[4:] = [each.model_copy(update={"fingerprint": {"machine": "x" * 2000}}) for each in records[4:]]
    monkeypatch.setattr(sharing, "MAX_READ_BYTES", sum(len(each.model_dump_json()) for each in records) // 2)

    async def get(path):
        if path == model_path(3):
            return model
        since = int(re.search(r"since=(\d+)", path)[1])
        return RoundLog(rounds=records[since : since + 50], more=since + 50 < len(records)).model_dump_json().encode()

    shared = json.loads(asyncio.run(sharing.result_files(job, get))[JobFile.REPORT_JSON])
    assert shared == fedjob.Report(report_of(JobResults.of(job, records, model))).to_dict()
    assert_survives_transfer(report_of(JobResults.of(job, records, model)))
    assert (shared["trees"]["curve"][-1]["rounds"] == 300) == (yes >= 5)


def test_trees_without_a_split_draw_a_warning(tmp_path):
    found = report(tmp_path, splits=[(None, 0)] * 3)
    assert "lower model.parameters.minLeafRows" in found.warnings[0]
    assert ("importance" in found.figures, "Importance" in found.to_text()) == (False, False)


def test_few_rows_give_no_curve_and_a_rare_category_is_neither_named_nor_counted(tmp_path):
    sites = cohorts()
    sites["north"]["ward"] = np.array(["isolation"] * 3 + [*sites["north"]["ward"][3:]])
    found = report(tmp_path, rows=4, sites=sites)
    assert (found.importance.details["curve"], "trees" in found.figures) == ([], False)
    assert not any("isolation" in found.to_text(kind) for kind in ("html", "json", "csv"))
    (ward,) = [each for each in found.to_dict()["table1"] if each["name"] == "ward"]
    counts = [cell["count"] for row in ward["levels"] for cell in (*row["sites"].values(), row["overall"])]
    assert not {*counts} & {1, 2, 3, 4}
