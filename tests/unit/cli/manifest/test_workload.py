"""Options of ``fedjob init`` for which no workload is installed."""

import pytest
from click.testing import CliRunner

from fedjob.__main__ import cli
from fedjob._errors import UsageError
from fedjob._manifest.request import CatalogueSource
from fedjob_protocol._registry import workloads
from fedjob_workloads._tables.drafting import workload
from fedjob_workloads._tables.drafting.federation.draft import draft_from
from fedjob_workloads._tables.drafting.files import draft_once, draft_tables
from fedjob_workloads._tables.drafting.request import ExamplesRequest, OfferedExamplesRequest, TablesRequest

SOURCE = CatalogueSource(federation="heart", offers={}, data=None, secure=None)


@pytest.fixture(autouse=True)
def _no_workloads(monkeypatch):
    monkeypatch.setattr(workload, "all_parts", lambda _name, _base: [])


def test_a_base_is_refused(tmp_path):
    with pytest.raises(UsageError, match="has no workload for base="):
        draft_once(ExamplesRequest(data="images", paths=[tmp_path], base="a/b", folder=tmp_path))
    with pytest.raises(UsageError, match="has no workload for base="):
        draft_from(SOURCE, OfferedExamplesRequest(base="a/b"))


def test_a_formula_is_refused(tmp_path):
    options = {"parameters": {}, "folder": tmp_path, "study": {"formula": "ill ~ age"}}
    with pytest.raises(UsageError, match="has no workload for formula="):
        draft_tables(TablesRequest(tables=[tmp_path / "north.csv"], **options))
    with pytest.raises(UsageError, match="has no workload for formula="):
        draft_from(SOURCE, TablesRequest(tables=(), **options))


def test_a_command_that_needs_tables_ends_with_one_sentence_without_them(monkeypatch, tmp_path):
    monkeypatch.setattr(workloads, "is_installed", lambda _workload: False)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "north.csv").touch()
    result = CliRunner().invoke(cli, ["init", "--table", "north.csv", "--label", "ill"])
    assert (result.exit_code, result.output) == (1, f"fedjob: {workloads.MissingWorkloadError('tables')}\n")
