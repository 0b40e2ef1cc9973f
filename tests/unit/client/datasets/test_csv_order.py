"""A client tells the columns of its ``csv`` file, and takes the order of the model."""

import pytest

from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.service import load_job
from fedjob_client.errors import DataError, RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._tables.csv_columns import CsvColumns, hashed
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._tables.csv.inputs import read_inputs

MODEL = CsvColumns(count=2, names=("a", "b"), label="y")


def config(model="logistic", **data):
    names = {"job_uid": "u", "job_name": "j", "name": "north", "group": "north"}
    return ClientConfig(**names, index=0, seed=0, model={"name": model}, data=data)


def load(tmp_path, content, model="logistic", **parameters):
    (tmp_path / "a.csv").write_text(content)
    return load_job(config(model, name="csv", path=str(tmp_path / "a.csv"), parameters=parameters), Settings())


def test_a_trainer_is_replaced_only_for_another_order(tmp_path):
    job = load(tmp_path, "B,c,a,y\n2,3,1,0\n")
    first, order = job.trainer, tuple(map(hashed, "abc"))
    assert job.working_trainer(tuple(map(hashed, "abd"))) is first
    second = job.working_trainer(order)
    assert second.dataset.train.x.tolist() == [[1, 2, 3]]
    assert job.working_trainer(order) is second
    assert job.context.column_order.told(hides_names=False).names == ("b", "c", "a")


def test_hidden_names_leave_as_hashes(tmp_path):
    told = load(tmp_path, "secret;private\n5%;0\n").context.column_order.told(hides_names=True)
    assert told == CsvColumns(count=1, names=(hashed("secret"),), label=hashed("private"), classes=2)


def test_a_name_cannot_refer_to_the_environment_of_a_pod():
    model = CsvColumns(count=2, names=("$(a)", "b"), label="$(y)")
    assert "$" not in model.model_dump_json()
    assert read_inputs(b"b,$(a)\n2,1\n", model)[0].tolist() == [[1, 2]]


def test_a_row_that_is_taken_for_names_is_not_told(tmp_path):
    told = load(tmp_path, "63,145,1\n41,130,0\n", label="1").context.column_order.told(hides_names=False)
    assert (told.names, told.label) == ((), None)


@pytest.mark.parametrize("parameters", [{"header": 7}, {"sheet": "staff"}])
def test_a_job_cannot_choose_the_rows_of_a_member(parameters):
    site = SitePolicy.model_validate({"data": {"ward": {"path": "ward.csv"}}})
    asked = config(name="ward", parameters=parameters)
    with pytest.raises(RefusedError, match="only the site may set"):
        permitted(site, asked)


def test_held_out_examples_follow_the_training_examples(tmp_path):
    (tmp_path / "b.csv").write_text("y,b,a\n1,4,3\n")
    job = load(tmp_path, "a,b,y\n1,2,0\n", label="y", testPath=str(tmp_path / "b.csv"))
    assert job.held_out().x.tolist() == [[3, 4]]


@pytest.mark.parametrize(
    ("labels", "classes"),
    [("0.0 1.0", None), ("No YES", None), ("no yes", [False, True]), ("1 2.0", [1, 2]), ("a A", ["a", "A"])],
)
def test_spellings_of_two_classes(tmp_path, labels, classes):
    dataset = load(tmp_path, "x,Y\n5,{}\n6,{}\n".format(*labels.split()), label="y", classes=classes).trainer.dataset
    assert (dataset.train.y.tolist(), dataset.num_classes) == ([0, 1], 2)


def test_whole_values_stay_values_for_a_regression(tmp_path):
    assert load(tmp_path, "x,y\n5,0.0\n6,1.0\n", "linear").trainer.dataset.num_classes is None


def test_labels_that_do_not_fit_are_shown(tmp_path):
    with pytest.raises(DataError, match="labels 1, 2 as 0 and 1"):
        load(tmp_path, "x,y\n5,1\n6,2\n")


@pytest.mark.parametrize("content", [b"B,a\n2,1\n", b"id,y,b,a\nK7,,2,1\n", b"1,2\n"])
@pytest.mark.parametrize("model", [MODEL, MODEL.model_copy(update={"names": tuple(map(hashed, "ab"))})])
def test_inputs_are_matched_by_name(content, model):
    assert read_inputs(content, model, is_built_in=True)[0].tolist() == [[1, 2]]


def test_inputs_with_other_names_are_refused():
    assert read_inputs(b"1,2\n", MODEL, is_built_in=True)[0].tolist() == [[1, 2]]
    with pytest.raises(DataError, match="lacks the model's 'b'"):
        read_inputs(b"a,c\n1,2\n", MODEL, is_built_in=True)
    with pytest.raises(DataError, match="has 1 features, the model takes 2; it lacks 'b'"):
        read_inputs(b"a,y\n1,0\n", MODEL, is_built_in=True)
