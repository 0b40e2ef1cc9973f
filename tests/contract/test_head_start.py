"""Clients that train during an evaluation give what they give when they wait for it, in every cell."""

import shutil
from pathlib import Path

import pytest

from fedjob_protocol._registry.builtin import TRAITS
from tests.contract import cells
from tests.contract.subjects import Subject
from tests.support.shared_results import once_per_run

OBJECTIVE = {"objective": {"metric": "progress", "mode": "Max"}}
JOBS = {
    "plain": ("Paced", {}),
    "diverging": ("Diverging", OBJECTIVE),
    "stopping": ("Paced", OBJECTIVE | {"stop": {"target": 2}}),
}
QUICK = {"plain": "member-masked-killed", "diverging": "process-plain-undisturbed"}
CASES = [
    pytest.param(name, cell, id=f"{name}-{cell}", marks=() if QUICK.get(name) == str(cell) else pytest.mark.slow)
    for name in JOBS
    for cell in cells.CELLS
]


def run(name, cell, root, *, evaluation, awaited):
    trainer, fields = JOBS[name]
    subject = Subject("FedAvg", TRAITS["FedAvg"], trainer=f"paced_code:{trainer}")
    shutil.copy(Path(__file__).with_name("paced_code.py"), root)
    model = {"name": "own", "parameters": {"meeting": str(root), "awaited": awaited}}
    outcome = cells.run(subject, cell, root, rounds=4, model=model, evaluation=evaluation, **fields)
    assert outcome.exit == 0, outcome.output
    status = outcome.folder.status()
    rounds = [(record.digest, record.base, record.best, record.metrics) for record in outcome.folder.rounds()]
    return rounds, status.reason, status.best, status.divergence


@pytest.mark.matrix
@pytest.mark.parametrize(("name", "cell"), CASES)
def test_a_cell_gives_what_clients_give_that_evaluate_between_their_rounds(name, cell, tmp_path, tmp_path_factory):
    def in_order(folder):
        return run(name, cells.CELLS[0], folder, evaluation={"modes": ["Clients"]}, awaited=[])

    expected = once_per_run(tmp_path_factory, f"head start: {name}", in_order)
    # An update that may be dropped leaves no site, and binds no party.
    has_head_starts = name == "plain" or (cell.place != "member" and cell.sums == "plain")
    evaluation = {"data": {"name": "table", "path": "north.csv", "parameters": {"label": "ill", "positive": [1]}}}

    assert run(name, cell, tmp_path, evaluation=evaluation, awaited=[2] if has_head_starts else []) == expected
    if name == "stopping" and not has_head_starts:
        assert not (tmp_path / "trained-2").exists()
