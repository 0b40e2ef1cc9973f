"""Programs for PyTorch and Flower that were written against a release keep working."""

import pytest

import fedjob
from tests.released.examples import WITH_ADAPTERS, assert_released_digest
from tests.released.modules import lost_names
from tests.released.releases import RELEASES, SINCE_0_3, SINCE_0_4, roughly
from tests.released.surface import adapter_surface, broken
from tests.support.repository import ROOT

EXAMPLES = [(each, name) for each in RELEASES for name in each.read("examples.json") if name.startswith(WITH_ADAPTERS)]


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_the_names_of_the_adapters_are_kept(release):
    assert broken((release.folder / "adapters.txt").read_text().splitlines(), adapter_surface(ROOT)) == []


@pytest.mark.matrix
@pytest.mark.parametrize(("release", "name"), EXAMPLES, ids=str)
def test_an_example_gives_the_released_digest(release, name, tmp_path):
    assert_released_digest(release, name, tmp_path)


@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_the_adapters_keep_their_import_paths(release):
    assert list(lost_names(release, of_adapters=True)) == []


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
