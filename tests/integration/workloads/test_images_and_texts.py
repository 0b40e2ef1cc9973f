"""Jobs on pictures and texts with a trainer of the user's, with real processes."""

import pytest

from tests.support.example_sites import COLOURS, folders, jsonl
from tests.support.runs import Folder, fedjob, manifest, write_manifest

OWN = """
import numpy as np
from fedjob_client.trainer import Update

def features(split):
    rows = [[len(x), x.count("a"), 9] if isinstance(x, str) else x.getpixel((0, 0)) for x in split.x]
    return np.array(rows, np.float32) / 255

class Own:
    def __init__(self, context):
        self.data = context.load_data()
        self.num_examples = len(self.data.train)

    def init(self, seed):
        return {"w": np.zeros((3, self.data.num_classes or 1), np.float32)}

    def train(self, params, config):
        x, wanted = features(self.data.train), np.eye(params["w"].shape[1], dtype=np.float32)[self.data.train.y]
        return Update(params={"w": params["w"] + x.T @ (wanted - x @ params["w"]) / len(x)}, num_examples=len(x))

    def evaluate(self, params, config):
        found = (features(self.data.test) @ params["w"]).argmax(axis=1)
        return {"accuracy": float((found == self.data.test.y).mean())}
"""
WITHOUT_OUR_DATA = """
import numpy as np
from fedjob_client.trainer import Update

class Own:
    def init(self, seed):
        return {"w": np.zeros(3, np.float32)}

    def train(self, params, config):
        return Update(params={"w": params["w"] + 1}, num_examples=1)

    def evaluate(self, params, config):
        return {"accuracy": 1.0}
"""
MASKS = {"secureAggregation": {}}


def job_of(folder, name, groups, parameters, **spec):
    (folder / "own.py").write_text(OWN)
    groups = [{"replicas": 1, "trainer": "own:Own", **group} for group in groups]
    given = {"rounds": 2, "model": {"name": "own"}, "evaluation": {"modes": ["Clients"]}, "clientGroups": groups}
    given["objective"] = {"metric": "accuracy", "mode": "Max"}
    return write_manifest(
        folder, manifest("tuned", **given | {"data": {"name": name, "parameters": parameters}} | spec)
    )


def status_of(folder, file):
    done = fedjob("run", file, "--dir", "run", cwd=folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder / "run").status()


def three_sites(folder):
    folders(folder / "north")
    folders(folder / "lake", count=18)
    (folders(folder / "south", ["green", "red"]) / "red/meier.png").write_bytes(b"\x89PNG")
    return [{"name": name, "data": {"path": name}} for name in ("north", "south", "lake")]


@pytest.mark.parametrize("privacy", [None, pytest.param(MASKS, marks=pytest.mark.slow)])
def test_a_site_without_a_class_learns_the_right_labels(tmp_path, privacy):
    parameters, more = ({"classes": [*COLOURS]}, {"privacy": privacy}) if privacy else ({}, {})
    status = status_of(tmp_path, job_of(tmp_path, "images", three_sites(tmp_path), parameters, **more))
    site, text = "at least one site" if privacy else "south", status.model_dump_json()
    assert f"{site}: few or no images have the class blue" in text
    assert f"{site}: 1 file cannot be read as an image" in text
    assert "meier" not in text + Folder(tmp_path / "run").rounds()[0].model_dump_json()
    assert status.best.value == 1


@pytest.mark.slow
@pytest.mark.parametrize("data", [{"name": "images"}, {"name": "texts", "parameters": {"heldOut": "some", "size": 3}}])
def test_a_trainer_may_use_the_names_for_data_of_its_own(tmp_path, data):
    file = job_of(tmp_path, "", [{"name": "all"}], {}, data=data, evaluation={"modes": ["Evaluator"]})
    (tmp_path / "own.py").write_text(WITHOUT_OUR_DATA)
    status = status_of(tmp_path, file)
    assert (status.rounds.committed, status.survey) == (2, None)


@pytest.mark.slow
def test_hosts_divide_a_folder_that_try_and_partition_read_too(tmp_path):
    folders(tmp_path / "all", count=60)
    data = {"name": "images", "path": "all", "partition": {"scheme": "ByLabel"}}
    groups = [{"name": "parts", "replicas": 3, "clientsPerPod": 3}]
    file = job_of(tmp_path, "images", groups, {}, data=data, evaluation={"modes": ["Evaluator", "Clients"]})
    assert status_of(tmp_path, file).best.value == 1
    for command in ("try", "partition"):
        done = fedjob(command, file, cwd=tmp_path)
        assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, MASKS])
def test_texts_need_no_label(tmp_path, privacy):
    for name in ("north", "south", "lake"):
        jsonl(tmp_path / f"{name}.jsonl", [{"text": name[0] * at} for at in range(40)])
    groups = [{"name": name, "data": {"path": f"{name}.jsonl"}} for name in ("north", "south", "lake")]
    status = status_of(tmp_path, job_of(tmp_path, "texts", groups, {}, **{"privacy": privacy} if privacy else {}))
    assert status.rounds.committed == 2
    assert "1 example has no text" in status.model_dump_json() or privacy
    assert "3 examples have no text" in status.model_dump_json() or not privacy
