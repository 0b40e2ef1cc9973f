"""Stored data open whole."""

import json
import shutil

import numpy as np
import pytest

from fedjob import open as open_run
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._numerics.tensors import sha256_of
from tests.integration.steering import invoke
from tests.released.releases import RELEASES, kept
from tests.released.serving import train_session
from tests.support.runs import PROGRAMS, Folder, fedjob


def ask(folder, *words):
    done = invoke(*words, "-o", "json", cwd=folder)
    assert done.exit_code == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize("name", ["finished", "interrupted", "standbys", "server/session-1", "server/session-2"])
def test_a_run_from_another_machine_is_read_and_predicts(release, tmp_path, name):
    stored = shutil.copytree(release.folder / "stored", tmp_path / "moved")
    expected = release.read("stored/expected.json")["runs"][name]
    assert [record["digest"] for record in ask(stored, "rounds", name)] == expected["digests"]
    assert ask(stored, "verify", name)["digest"] == expected["digests"][-1]
    assert ask(stored, "describe", name)["state"] == expected["state"]
    last = ("--checkpoint", "final")
    assert sha256_of(stored / ask(stored, "model", "pull", name, *last)["path"]) == expected["digests"][-1]
    if Folder(stored / name).document()["spec"]["model"].get("exclude"):  # its personal layers would be untrained
        assert "stayed at the clients" in fedjob("predict", name, *last, *expected["predict"], cwd=stored).stderr
    else:
        predicted = ask(stored, "predict", name, *last, *expected["predict"])
        np.testing.assert_allclose(predicted["outputs"], expected["outputs"], 1e-5)
    status = Folder(stored / name).status()
    assert (
        sha256_of(stored / ask(stored, "model", "pull", name, "--force")["path"])
        == (status.best or status.model).digest
    )


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_no_field_of_a_job_is_lost(release):
    # Hubs and agents have other records of this name.
    files = [file for file in release.folder.rglob("job.json") if {"announced", "_federation"}.isdisjoint(file.parts)]
    local = [json.loads(file.read_bytes()) for file in files]
    for document in [*local, release.read("cluster.json")["job"]]:
        today = dump(FederatedJob.from_document(document))
        spec = document["spec"]
        has_script = any(group.get("trainer", "").endswith(".py") for group in spec["clientGroups"])
        if has_script or spec["strategy"]["name"] == "Scaffold":  # the migration drops a limit that never acted
            spec["strategy"]["maxWeightRatio"] = None
        for part in ("spec", "status"):
            assert kept(today[part], document[part]) == document[part]


@pytest.mark.parametrize(
    ("name", "lost"),
    [("finished", []), ("interrupted", []), ("standbys", []), ("standbys", ["aggregator", "aggregator-1"])],
)
def test_a_resumed_run_ends_with_the_undisturbed_digest(release, stored, name, lost):
    for folder in lost:
        shutil.rmtree(stored / name / folder)
    done = fedjob("run", f"{name}.yaml", "--dir", name, "--resume", cwd=stored)
    assert done.returncode == 0, done.stdout + done.stderr
    assert ask(stored, "verify", name)["digest"] == release.read("stored/expected.json")["undisturbed"][name]


def test_a_finished_run_takes_more_rounds_with_its_outer_momentum(stored):
    for arguments in (("--dir", "finished", "--resume"), ("--dir", "whole")):
        done = fedjob("run", "finished.yaml", "--set", "spec.rounds=5", *arguments, cwd=stored)
        assert done.returncode == 0, done.stdout + done.stderr
    found, expected = (open_run(stored / name).model("final") for name in ("finished", "whole"))
    assert found.round == 5
    for name, tensor in expected.items():  # the processor that recorded the first rounds may round differently
        np.testing.assert_allclose(found[name], tensor, atol=1e-4)


def test_a_server_and_a_site_continue(stored):
    audit, identity = (stored / "site/state" / name for name in ("audit.jsonl", "identity"))
    before, secret = audit.read_text(), identity.read_text()

    assert train_session(stored, 3, PROGRAMS)["phase"] == "Complete"

    sessions = [Folder(stored / f"server/session-{number}").rounds() for number in (1, 2, 3)]
    losses = [record.metrics["loss"] for rounds in sessions for record in rounds[1:]]
    assert losses == sorted(set(losses), reverse=True), "each session continues with the model of the one before"
    assert identity.read_text() == secret
    assert audit.read_text().startswith(before)
    added = [json.loads(line) for line in audit.read_text().removeprefix(before).splitlines()]
    assert {entry["round"] for entry in added if entry["task"] == "train"} == {1, 2}
