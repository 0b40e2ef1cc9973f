"""Jobs and tasks that would reveal more than the noise covers."""

from dataclasses import replace

import numpy as np
import pytest

from fedjob_agent._policy.policy_file import check_record_rules
from fedjob_client._differential.errors import UnsupportedError
from fedjob_client._differential.ledger import FOLDER, data_ledger
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import SiteData
from fedjob_client._program.service import load_job
from fedjob_client._tasks.evaluations import evaluation_of
from fedjob_client._tasks.training import initial_for
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.errors import RefusedError, SettingsError, public_message
from fedjob_client.settings import Settings
from fedjob_client.trainer import Update
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.preparation import Feature, Preparation
from tests.unit.client.differential.jobs import (
    DESTINATION,
    DIGEST,
    ORIGIN,
    a_site,
    base_of,
    joined,
    privacy,
    private_config,
    started,
    train_once,
    vector_of,
)

COLUMNS = {"columns": [{"name": "Age", "mean": 3, "scale": 2}]}
AS_TABLE = {"name": "table", "numeric": ["age"]}


class Own:
    """Returns the parameter ``value`` as each element of its update."""

    num_examples = 7

    def init(self, _seed):
        return {"w": np.zeros(15, np.float32), "scalar": np.zeros((), np.float32)}

    def train(self, params, config):
        value = float(config.parameters["value"])
        return Update(delta={name: np.full(each.shape, value) for name, each in params.items()}, num_examples=7)


OWN = f"{__name__}:Own"


def of_file(folder, name, **parameters):
    a_site(folder)
    return {"name": name, "path": str(folder / "patients.csv"), "parameters": {"label": "outcome"} | parameters}


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"model": {"name": "cnn"}}, "the model cnn is refused"),
        ({"model": {"name": "mlp", "exclude": ["w2"]}}, "remove model.exclude"),
        ({"trainer": OWN}, "fedjob has to run the loop"),
        ({"data": ("csv", {})}, "set data.parameters.classes"),
        ({"data": ("csv", {"classes": "Auto"})}, "set data.parameters.classes"),
        ({"data": ("csv", {}), "privacy": privacy(unit="Client")}, "set data.parameters.classes"),
        ({"data": ("table", {"classes": 2, "classWeights": "Balanced"})}, "Balanced needs exact counts"),
        ({"data": ("table", {"classes": 2}), "model": {"name": "logistic"}, "newton": True}, "Newton sends exact"),
        (
            {"data": ("table", {"label": None, "time": "age", "event": "outcome"}), "model": {"name": "cox"}},
            "the model cox is refused",
        ),
    ],
)
def test_an_unsupported_job_is_refused_at_its_start_and_in_each_task(tmp_path, changes, words):
    if "data" in changes:
        name, parameters = changes["data"]
        changes = {"privacy": privacy() | COLUMNS} | changes | {"data": of_file(tmp_path, name, **parameters)}
    config = private_config(**changes)
    with pytest.raises(UnsupportedError, match=words) as refused:
        started(config, tmp_path)
    assert words in public_message(refused.value)
    assert not (tmp_path / FOLDER).exists()
    job = load_job(config, Settings(state_dir=tmp_path))
    with pytest.raises(UnsupportedError, match=words):
        train_once(job, LoadedModel(digest=DIGEST, round=0, params={}))
    with pytest.raises(UnsupportedError, match=words):
        initial_for(job, None, StepTask(job_uid="job-1", round=0, clients=(0,), destination=DESTINATION))


@pytest.mark.parametrize(("value", "expected"), [("0.01", 0.01), ("1e30", 0.5), ("1e300", 0), ("nan", 0)])
def test_with_unit_client_an_update_is_clipped_or_counts_as_zero(value, expected):
    job = started(private_config(trainer=OWN, privacy=privacy(unit="Client", clipNorm=2)), None)
    update = train_once(job, parameters={"value": value})
    assert (update.examples, update.report.spending) == (7, None)
    assert vector_of(update) == pytest.approx([expected] * 16)


# A site's rule


@pytest.mark.parametrize(
    ("entry", "changes", "words"),
    [
        ({}, {"privacy": None}, "needs privacy.differential with unit Record"),
        ({}, {"privacy": {"secureAggregation": {}}}, "needs privacy.differential with unit Record"),
        ({}, {"privacy": privacy(unit="Client")}, "needs privacy.differential with unit Record"),
        ({}, {"data": {"name": "patients", "parameters": {"features": ["age"]}}}, "only the site may set features"),
        ({"classes": None}, {"data": {"name": "patients", "parameters": {"classes": 2}}}, "classes of patients"),
        (AS_TABLE, {"data": {"name": "patients", "parameters": {"positive": [1]}}}, "only the site may set positive"),
        (AS_TABLE, {"privacy": privacy() | {"columns": [{"name": "marker"}]}}, "'marker' in numeric"),
        (AS_TABLE, {"privacy": privacy() | {"columns": [{"name": "age", "categories": ["1", "2"]}]}}, "categorical"),
        (AS_TABLE | {"classes": None}, {}, "has not fixed the outcome"),
        (AS_TABLE | {"missing": "Drop"}, {}, "would reveal how many values each column lacks"),
    ],
)
def test_a_site_refuses_jobs_without_noise_and_guesses_about_its_data(tmp_path, entry, changes, words):
    wanted = private_config(**{"data": {"name": "patients"}} | changes)
    with pytest.raises(RefusedError, match=words):
        permitted(a_site(tmp_path, **entry), wanted)


def test_a_rule_must_name_its_data_which_have_no_other_name(tmp_path):
    site = a_site(tmp_path)
    check_record_rules(site)
    with pytest.raises(SettingsError, match="'patients' is not a data set of this site; it has: people"):
        check_record_rules(site.model_copy(update={"data": {"people": site.data["patients"]}}))
    for other in (SiteData(path=str(tmp_path)), SiteData(path="other.csv", testPath=site.data["patients"].path)):
        with pytest.raises(SettingsError, match="other has a file of patients"):
            check_record_rules(site.model_copy(update={"data": {**site.data, "other": other}}))


def a_table_job(folder, allow=(), **entry):
    """Return a member's job, and a model of its column ``age``."""
    data_ledger(folder, "patients").create(5)
    job = joined(a_site(folder, allow=allow, **AS_TABLE, **entry), folder, privacy=privacy() | COLUMNS)
    design = job.trainer.site.design
    preparation = Preparation(design=design, features=(Feature(key="age", mean=3, scale=2),), classes=design.classes)
    params = {"w": np.zeros((1, 2), np.float32), "b": np.zeros(2, np.float32)}
    return job, LoadedModel(digest=DIGEST, round=0, params=params, preparation=preparation)


def evaluate(job, model, site):
    task = StepTask(job_uid="job-1", purpose="Evaluation", round=0, clients=(0,), origin=ORIGIN)
    return evaluation_of(job, site=site, model=model, task=task)


@pytest.mark.parametrize(
    "guess", [{"classes": ("0", "7")}, {"features": (Feature(key="marker"),)}, {"features": (Feature(key="hiv"),)}]
)
def test_a_model_of_a_table_cannot_ask_about_other_classes_or_columns(tmp_path, guess):
    job, model = a_table_job(tmp_path, allow=("ExactEvaluation",))
    assert train_once(job, model).examples == 40
    model = replace(model, preparation=model.preparation.model_copy(update=guess))
    init = StepTask(job_uid="job-1", round=0, clients=(0,), destination=DESTINATION, preparation=model.preparation)
    for task in (
        lambda: train_once(job, model),
        lambda: evaluate(job, model, a_site(tmp_path)),
        lambda: initial_for(job, None, init),
    ):
        with pytest.raises(RefusedError, match=r"^require\.recordPrivacy: "):
            task()


def test_missing_class_weights_are_refused_whatever_the_labels(tmp_path):
    job, model = a_table_job(tmp_path)
    with pytest.raises(UnsupportedError, match="one for each class"):
        train_once(job, replace(model, preparation=model.preparation.model_copy(update={"class_weights": (2.0,)})))


def test_held_out_rows_are_evaluated_only_if_the_site_allows_it(tmp_path):
    with pytest.raises(RefusedError, match="ExactEvaluation"):
        evaluate(*a_table_job(tmp_path), a_site(tmp_path))
    assert evaluate(*a_table_job(tmp_path, allow=("ExactEvaluation",)), a_site(tmp_path)).examples == 10


def test_training_rows_are_never_evaluated(tmp_path):
    for entry in ({"heldOut": 0}, {"testPath": str(tmp_path / "patients.csv")}):
        with pytest.raises(RefusedError, match="metrics of the training rows"):
            evaluate(*a_table_job(tmp_path, allow=("ExactEvaluation",), **entry), a_site(tmp_path))


def test_with_unit_client_no_client_evaluates(tmp_path):
    job = started(private_config(privacy=privacy(unit="Client")), None)
    with pytest.raises(RefusedError, match="clients never evaluate"):
        evaluate(job, base_of(job), a_site(tmp_path))
