"""Programs keep working: what a release offered is still there."""

import pytest

from tests.released.examples import WITH_ADAPTERS, assert_released_digest
from tests.released.outputs import output_keys
from tests.released.releases import RELEASES
from tests.released.surface import broken, surface
from tests.support.repository import ROOT
from tests.support.runs import PROGRAMS

EXAMPLES = [(each, name) for each in RELEASES for name in each.read("examples.json")]


def test_names_flags_routes_and_fields_are_kept():
    today = set(surface(ROOT))
    for release in RELEASES:
        assert broken((release.folder / "surface.txt").read_text().splitlines(), today) == [], release


def test_the_keys_of_json_output_are_kept(release, stored):
    assert broken((release.folder / "outputs.txt").read_text().splitlines(), output_keys(PROGRAMS, stored)) == []


def test_only_removals_and_new_demands_break_programs():
    recorded = ["f", "f(a)", "f needs a"]
    assert broken(recorded, ["f", "f(a)", "f(b)", "g", "g needs c"]) == []
    assert broken(recorded, ["f", "f(b)", "f needs b"]) == ["gone: f(a)", "new: f needs b"]


@pytest.mark.matrix
@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("release", "name"), [each for each in EXAMPLES if not each[1].startswith(WITH_ADAPTERS)], ids=str
)
def test_an_example_gives_the_released_digest(release, name, tmp_path):
    assert_released_digest(release, name, tmp_path)
