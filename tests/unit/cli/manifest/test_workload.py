"""Options of ``fedjob init`` for which no workload is installed."""

import pytest

from fedjob._errors import UsageError
from fedjob._manifest.request import CatalogueSource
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
