"""A draft for pictures or texts keeps the examples of a patient together."""

import pytest

from fedjob._manifest import examples
from fedjob_client.checks._proposals import proposed_roles
from fedjob_protocol.config import DataConfig
from tests.support.example_sites import client
from tests.unit.client.data.test_texts import written

ROWS = [{"text": f"note {at}", "patient_id": 100 + at // 3} for at in range(90)]


@pytest.mark.parametrize("suffix", [".jsonl", ".csv", ".parquet"])
def test_only_a_column_that_repeats_is_proposed(tmp_path, suffix):
    for rows, roles in ((ROWS, {"group": "patient_id"}), (ROWS[::3], {})):
        path = written(tmp_path / f"{len(rows)}{suffix}", rows)
        assert proposed_roles(client(DataConfig(name="texts", path=str(path))).site) == roles


@pytest.mark.slow
@pytest.mark.parametrize(("trained", "group"), [(60, "patient_id"), (61, None)])
def test_the_draft_has_the_column_unless_the_split_parts_a_patient(tmp_path, monkeypatch, trained, group):
    spec = {"rounds": 1, "model": {"name": "language-model", "parameters": {"base": "a/b"}}}
    monkeypatch.setattr(examples, "pinned_spec", lambda *_, **__: (spec, []))
    rows = [row | {"split": "train" if at < trained else "test"} for at, row in enumerate(ROWS)]
    paths = [written(tmp_path / name, rows) for name in ("a.csv", "b.csv")]
    draft = examples.draft_examples(examples.ExamplesRequest(data="texts", paths=paths, base="a/b", folder=tmp_path))
    assert draft.document["spec"]["data"]["parameters"].get("group") == group
    assert ("on both sides" in str(draft.choices)) == (group is None)
