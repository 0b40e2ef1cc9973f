"""Generated files are up to date and deterministic."""

import importlib

import pytest

from tests.support.repository import ROOT

WRITTEN_BY_HAND = {f"docs/reference/{page}.md" for page in ("index", "compatibility", "performance", "upgrading")}


@pytest.fixture
def generate(monkeypatch):
    monkeypatch.syspath_prepend(str(ROOT / "docs"))
    return importlib.import_module("generate")


def test_generated_files_are_up_to_date(generate):
    stale = [name for name, make in generate.FILES.items() if (ROOT / name).read_text(encoding="utf-8") != make()]
    assert stale == [], "run `make generate` and commit what it writes"


@pytest.mark.parametrize("folder", ["docs/reference", "charts/fedjob/files"])
def test_nothing_else_is_in_a_generated_folder(generate, folder):
    there = {f"{folder}/{path.name}" for path in (ROOT / folder).iterdir()}
    assert there <= {*generate.FILES, *WRITTEN_BY_HAND}
