"""Programs for PyTorch and Flower that were written against a release keep working."""

import sys

import pytest

import fedjob
from tests.released.examples import WITH_ADAPTERS, manifests, run_example
from tests.released.releases import LATEST, SINCE_0_3, SINCE_0_4, SINCE_0_6, roughly
from tests.released.surface import adapter_surface
from tests.released.trainings import go_on
from tests.support.repository import ROOT


def test_the_names_of_the_adapters_are_kept():
    assert LATEST.broken("adapters.txt", adapter_surface(ROOT)) == []


@pytest.mark.matrix
@pytest.mark.parametrize("name", [name for name in manifests(LATEST) if name.startswith(WITH_ADAPTERS)])
def test_a_released_example_completes(name, tmp_path):
    assert run_example(LATEST, name, tmp_path / "examples")["phase"] == "Complete"


@pytest.mark.parametrize("release", SINCE_0_3, ids=str)
def test_trainers_continue_with_their_stored_optimizers(release, tmp_path):
    folder = release.restore(tmp_path / "optimizers", "optimizers")
    model = fedjob.open(folder / "interrupted").resume().model()
    weights = {name: values.tolist() for name, values in model.items()}
    assert weights == roughly(release.read("optimizers/expected.json"))


@pytest.mark.parametrize("release", SINCE_0_4, ids=str)
def test_a_script_continues_with_its_stored_optimizer_and_schedule(release, tmp_path):
    folder = release.restore(tmp_path / "script", "torch-script")
    model = fedjob.open(folder / "interrupted").resume().model()
    weights = {name: values.tolist() for name, values in model.items()}
    assert weights == roughly(release.read("torch-script/expected.json")["model"])


@pytest.mark.parametrize("release", SINCE_0_6, ids=str)
@pytest.mark.parametrize(
    ("part", "name"),
    [pytest.param("ranks", "ddp", marks=pytest.mark.slow), ("rank-files", "ddp-wide"), ("ranks", "sharded")],
)
def test_ranks_continue_with_their_stored_optimizers_and_schedules(release, part, name, tmp_path):
    expected = release.read(f"{part}/expected.json")[name]
    today = go_on(sys.executable, release.restore(tmp_path / part, part), name, expected["overrides"])
    assert today["digests"][:3] == expected["digests"][:3]  # later ones depend on the processor and on PyTorch
    assert (today["deliveredRound"], today["model"]) == (4, roughly(expected["model"]))
