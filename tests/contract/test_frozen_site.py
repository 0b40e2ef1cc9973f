"""A job that leaves a frozen site out has one digest, wherever the clients run, and with masks."""

import pytest

from tests.contract.cells import CELLS, run
from tests.contract.subjects import SUBJECTS
from tests.support.shared_results import once_per_run

FROZEN = [cell._replace(fate="frozen") for cell in CELLS if cell.fate == "undisturbed"]
QUICK = {"host-masked-frozen"}


def digests(cell, folder):
    outcome = run(SUBJECTS["FedAvg"], cell, folder, roundPolicy={"minReports": 4, "onSilence": "LeaveOut"})
    assert outcome.exit == 0, outcome.output
    records = outcome.folder.rounds()
    contributors = [[item.client for item in record.contributors] for record in records[1:]]
    assert contributors == [[0, 1, 2, 3, 4, 5], [0, 1, 4, 5], [0, 1, 4, 5]]
    assert all(record.metrics for record in records[1:])
    assert "ClientLeftOut" in [warning.reason for warning in outcome.folder.status().warnings]
    return outcome.folder.digests()


@pytest.mark.parametrize(
    "cell",
    [pytest.param(cell, id=str(cell), marks=() if str(cell) in QUICK else pytest.mark.slow) for cell in FROZEN[1:]],
)
def test_a_cell_gives_what_plain_processes_give(cell, tmp_path, tmp_path_factory):
    expected = once_per_run(tmp_path_factory, "contract: frozen site", lambda folder: digests(FROZEN[0], folder))
    assert digests(cell, tmp_path) == expected
