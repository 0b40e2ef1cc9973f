"""Options of ``fedjob init`` for which no workload is installed."""

import pytest

from fedjob._errors import UsageError
from fedjob._manifest import workload
from fedjob._manifest.request import ExamplesRequest, OfferedExamplesRequest, TablesRequest
from fedjob_workloads._tables.drafting.federation.draft import draft_for
from fedjob_workloads._tables.drafting.files import draft_examples, draft_tables


@pytest.fixture(autouse=True)
def _no_workloads(monkeypatch):
    monkeypatch.setattr(workload, "all_parts", lambda _name, _base: [])


def test_a_base_is_refused(tmp_path):
    with pytest.raises(UsageError, match="has no workload for base="):
        draft_examples(ExamplesRequest(data="images", paths=[tmp_path], base="a/b", folder=tmp_path))
    with pytest.raises(UsageError, match="has no workload for base="):
        draft_for("heart", {}, OfferedExamplesRequest(base="a/b"), data=None, secure=None)


def test_a_formula_is_refused(tmp_path):
    options = {"parameters": {}, "folder": tmp_path, "study": {"formula": "ill ~ age"}}
    with pytest.raises(UsageError, match="has no workload for formula="):
        draft_tables(TablesRequest(tables=[tmp_path / "north.csv"], **options))
    with pytest.raises(UsageError, match="has no workload for formula="):
        draft_for("heart", {}, TablesRequest(tables=(), **options), data=None, secure=None)
