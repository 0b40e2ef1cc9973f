"""Generated files are up to date and deterministic."""

import importlib
import re

import pytest
from pydantic import BaseModel

from fedjob_operator._report.assembly import report_of
from tests.support.repository import ROOT
from tests.unit.workloads.studies.papers import stored_study
from tests.unit.workloads.studies.trials import trial

WRITTEN_BY_HAND = {f"docs/reference/{page}.md" for page in ("index", "validation", "performance", "upgrading")}


@pytest.fixture
def generate(monkeypatch):
    monkeypatch.syspath_prepend(str(ROOT / "docs"))
    return importlib.import_module("generate")


@pytest.mark.slow
def test_generated_files_are_up_to_date(generate):
    stale = [name for name, make in generate.FILES.items() if (ROOT / name).read_text(encoding="utf-8") != make()]
    assert stale == [], "run `make generate` and commit what it writes"


@pytest.mark.parametrize("folder", ["docs/reference", "charts/fedjob/files"])
def test_nothing_else_is_in_a_generated_folder(generate, folder):
    there = {f"{folder}/{path.name}" for path in (ROOT / folder).iterdir()}
    assert there <= {*generate.FILES, *WRITTEN_BY_HAND}


def listed_keys(page):
    text = (ROOT / f"docs/reference/{page}.md").read_text(encoding="utf-8")
    return set(re.findall(r"^\| `(\w+)` \|", text, re.MULTILINE))


def test_every_warning_is_explained():
    sources = [*ROOT.glob("operator/src/*/_core/**/*.py"), *ROOT.glob("workloads/src/*/*/status.py")]
    text = "".join(source.read_text(encoding="utf-8") for source in sources)
    yielded = set(re.findall(r'yield "([A-Z]\w+)", ', text))

    assert "NoExamples" in yielded
    assert yielded <= listed_keys("warnings")


def test_every_key_of_a_real_report_is_explained():
    study = stored_study(trial(400), "ill ~ arm + age", effect="arm", models={"crude": "ill ~ arm"})
    keys = report_of(study).model_dump(by_alias=True).keys()
    assert {"effects", "equation", "overview"} <= keys <= listed_keys("report")


@pytest.mark.usefixtures("generate")
def test_a_key_without_a_docstring_stops_the_generator():
    class Settings(BaseModel):
        size: int = 1

    keys = importlib.import_module("generator.keys").Keys()
    with pytest.raises(ValueError, match="the key size of Settings has no docstring"):
        keys.table(keys.schema(Settings))
