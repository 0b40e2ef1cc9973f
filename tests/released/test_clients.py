"""Clients continue from what a release stored for them: the state on hosts, a sealed update, and ledgers."""

import pytest

import fedjob
from tests.released.releases import SINCE_0_2
from tests.support.runs import Folder

pytestmark = pytest.mark.parametrize("release", SINCE_0_2, ids=str)


@pytest.fixture
def folder(release, tmp_path):
    return release.restore(tmp_path / "clients", "clients")


@pytest.fixture
def undisturbed(release):
    return release.read("clients/expected.json")


def test_hosts_continue_with_the_state_and_the_code_of_a_script(folder, undisturbed):
    assert fedjob.open(folder / "hosts").resume().digest == undisturbed["hosts"]["model"]["digest"]


def test_a_sealed_round_is_committed_from_the_stored_updates(folder, undisturbed, monkeypatch):
    monkeypatch.setenv("DRIFT", "1")
    seals = {file.read_text().split()[-1] for file in folder.glob("sealed/**/seals")}
    assert fedjob.open(folder / "sealed").resume().digest == undisturbed["sealed"]["model"]["digest"]
    assert {Folder(folder / "sealed").rounds()[2].seal} == seals


def test_a_stored_seal_still_forbids_another_sum(folder, monkeypatch):
    monkeypatch.setenv("DRIFT", "1")
    min(folder.glob("sealed/**/*update")).unlink()
    with pytest.raises(fedjob.JobFailedError) as failure:
        fedjob.open(folder / "sealed").resume()
    assert failure.value.reason == "SealBroken"


@pytest.mark.parametrize(("name", "count"), [("record-budget", 1), ("client-budget", 0)])
def test_a_budget_ends_where_it_would_have(folder, undisturbed, name, count):
    ledgers = {file: file.read_text() for file in folder.glob(f"{name}/**/_ledgers/*.log")}
    run = fedjob.open(folder / name).resume()
    assert run.status.reason == "PrivacyBudgetSpent"
    assert run.status.rounds.committed == undisturbed[name]["rounds"]["committed"]
    assert run.privacy().epsilon == pytest.approx(undisturbed[name]["privacy"]["epsilon"])
    assert [file.read_text().startswith(text) for file, text in ledgers.items()] == [True] * count
