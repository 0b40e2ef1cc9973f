"""Programs for PyTorch and Flower that were written against a release keep working."""

import pytest

import fedjob
from tests.released.examples import WITH_ADAPTERS, manifests, run_example
from tests.released.releases import LATEST, SINCE_0_3, SINCE_0_4, roughly
from tests.released.surface import adapter_surface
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
