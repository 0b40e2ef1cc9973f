"""A draft for pictures or texts keeps the examples of a patient together."""

import pytest

from fedjob_protocol.config import DataConfig
from fedjob_workloads._tables.checks.proposals import proposed_roles
from tests.support.example_sites import client
from tests.unit.client.datasets.test_texts import written

ROWS = [{"text": f"note {at}", "patient_id": 100 + at // 3} for at in range(90)]


@pytest.mark.parametrize("suffix", [".jsonl", ".csv", ".parquet"])
def test_only_a_column_that_repeats_is_proposed(tmp_path, suffix):
    for rows, roles in ((ROWS, {"group": "patient_id"}), (ROWS[::3], {})):
        path = written(tmp_path / f"{len(rows)}{suffix}", rows)
        assert proposed_roles(client(DataConfig(name="texts", path=str(path))).site) == roles
