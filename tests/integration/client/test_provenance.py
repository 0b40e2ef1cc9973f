"""Jobs name the sites whose files or code change, or differ."""

import re

import pytest

from fedjob_aggregator._storage.disk import Disk
from fedjob_aggregator._storage.provenance_history import ProvenanceHistory
from fedjob_aggregator._storage.round_log import RoundLogFile
from fedjob_operator._api.status import MAX_WARNINGS, JobWarning
from fedjob_operator._core.diagnostics.status_warnings import with_warnings
from fedjob_protocol._field_descriptions import field_descriptions
from fedjob_protocol._runtime.environment import TEMPORARY_STATE_VARIABLE
from tests.integration.steering import running_first
from tests.support.builders import a_job, record
from tests.support.cohorts import COLUMNS, cohorts, study
from tests.support.runs import Folder, fedjob, write_manifest

TRAINER = """
import os
from pathlib import Path
import numpy as np
from fedjob_client.trainer import Update
from fedjob_protocol._user_code.workspace import with_users_paths

class Editing:
    def __init__(self, context):
        context.load_data()
        self.site = context.group  # since 2020

    def init(self, seed):
        return {"w": np.zeros(1, np.float32)}

    def train(self, params, config):
        folder = Path(with_users_paths(__file__)).parent
        if (order := folder / f"{self.site}-{config.round}").exists():
            for file in map(folder.joinpath, order.read_text().split()):
                file.write_text(file.read_text().replace("2020", "2021"))
            order.unlink()
            os._exit(137)
        return Update(delta={"w": np.ones(1, np.float32)}, num_examples=5)
"""


@pytest.mark.slow
@pytest.mark.parametrize("privacy", [None, {"secureAggregation": {}, "columns": COLUMNS}], ids=["plain", "masked"])
def test_a_job_names_who_returns_with_another_file_and_keeps_its_code(tmp_path, privacy):
    job = study(tmp_path, cohorts(), parameters={"positive": [1]})
    job["spec"] |= {"rounds": 3, "model": {"name": "own"}, "strategy": {"weighting": "Uniform"}, "privacy": privacy}
    job["spec"] |= {"evaluation": {"modes": []}}
    for group in job["spec"]["clientGroups"]:
        group["trainer"] = "editing:Editing"
    # Only the survey has seen the first file of south. North is merely killed, and lake's copy keeps its code.
    for name, text in {"editing.py": TRAINER, "south-1": "south.csv", "north-1": "", "lake-3": "editing.py"}.items():
        (tmp_path / name).write_text(text)
    claims = {} if privacy else {TEMPORARY_STATE_VARIABLE: "1"}  # masks need a lasting folder
    done = fedjob("run", write_manifest(tmp_path, job), "--dir", "run", cwd=tmp_path, **claims)
    assert done.returncode == 0, done.stdout + done.stderr
    warnings = Folder(tmp_path / "run").document()["status"]["warnings"]
    named = [(each["reason"], each["round"], re.findall("north|south|lake", each["message"])) for each in warnings]
    assert named == [("DataChanged", 1, ["south"])]
    assert all(each["message"] in done.stdout + done.stderr for each in warnings)


CORRECTING = """
import logging, os, pathlib

def correct(record):
    file = pathlib.Path(__file__).with_name("south.csv")
    order = file.with_name("order")
    if os.environ.get("FEDJOB_CLIENT_GROUP") == "south" and "summed over" in record.getMessage() and order.exists():
        order.unlink()
        file.write_text(file.read_text().replace("2020", "2021"))
        os._exit(137)
    return True

logging.getLogger("fedjob_client._training.training").addFilter(correct)
"""


@pytest.mark.slow
def test_a_regression_fails_if_a_site_returns_with_other_values_in_as_many_rows(tmp_path):
    job = study(tmp_path, cohorts(), parameters={"positive": [1]})
    job["spec"]["strategy"] = {"name": "Newton"}
    (tmp_path / "order").touch()
    done = fedjob("run", write_manifest(tmp_path, job), cwd=tmp_path, **running_first(tmp_path, CORRECTING))
    assert done.returncode == 1
    assert "a table has changed at south-1, so the results would mix two versions" in done.stdout + done.stderr


def warned(file, field, rounds):
    """Each round has a scope and a value by client, and a new aggregator."""
    log, warnings, job = RoundLogFile(file, Disk()), (), a_job().clients(4).in_round(1, 0).build()
    log.append(record(0, 0))
    for number, told in enumerate(rounds, 1):
        own, log = record(number, *told), RoundLogFile(file, Disk())
        prints = [text and f"{text[0] * 8}:{text[1] * 32}" for text in told.values()]
        items = [item.model_copy(update={field: each}) for item, each in zip(own.contributors, prints, strict=True)]
        fields = {"contributors": items, "discrepancies": ProvenanceHistory().discrepancies(log, items)}
        log.append(own.model_copy(update=fields))
        warnings = with_warnings(job, warnings, log.record(number))
    return {each.reason: (each.round, "".join(re.findall(r"-(\d)", each.message))) for each in warnings}


@pytest.mark.parametrize(
    ("field", "rounds", "expected"),
    [
        ("data", [{0: "a1", 1: "b1"}, {0: "a2"}, {0: "a1", 1: "b2"}], {"DataChanged": (2, "01")}),
        ("data", [{0: "a1", 1: None}, {0: "b2", 1: "c1"}], {}),
        ("trainer", [{0: "a1", 1: "a2", 2: "a1", 3: None}], {"CodeDiffers": (1, "1")}),
        ("trainer", [{0: "a1", 1: "b2"}], {}),
        ("algorithm", [{0: "a1"}, {1: "a2"}], {"CodeDiffers": (2, "01")}),
        ("algorithm", [{0: "a1", 1: "a1"}, {1: "a2"}], {"CodeChanged": (2, "1")}),
    ],
    ids=["two in turn", "new key or upgrade", "minority", "other class", "never together", "new version"],
)
def test_fingerprints_are_compared_over_all_rounds_within_their_scope(tmp_path, field, rounds, expected):
    assert warned(tmp_path / "rounds.jsonl", f"{field}_fingerprint", rounds) == expected


def test_the_status_has_room_for_every_kind_of_warning():
    assert len(re.findall(r"[A-Z]\w+", field_descriptions(JobWarning)["reason"])) <= MAX_WARNINGS
