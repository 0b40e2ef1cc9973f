"""A real aggregator stays within the memory and the volume that the operator advises for its strategy."""

import sys
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import numpy as np
import pytest

from fedjob_client._training.encoding import encode_update
from fedjob_client._training.random_rounding import on_grids
from fedjob_operator._api.status_models import ModelSize
from fedjob_operator._core.diagnostics.needs import CHECKPOINTS, STAGED, needs
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._registry.builtin import STRATEGIES, TRAITS
from fedjob_protocol._storage.job_folder import file_header
from fedjob_protocol.aggregator_api import TrainingReport, checkpoint_name
from tests.support.aggregators import aggregator
from tests.support.builders import a_job

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="reads /proc"),
    pytest.mark.cold,  # a forked program would also count the pages of its parent
]

MODEL_BYTES = 80 << 20
"""Above the room that uploads of any size get. The advice for the program leaves about one such model to spare."""
NAMES = ("a", "b")
CLIENTS = 3
PARAMETERS = {"FedProx": {"mu": 0.1}, "Krum": {"byzantine": 0}, "MultiKrum": {"byzantine": 0}}
CASES = [
    ("Scaffold", None),
    *(
        pytest.param(name, None, marks=pytest.mark.slow)
        for name in STRATEGIES
        if TRAITS[name].trains and name != "Scaffold"
    ),
    *(pytest.param(name, "Int2", marks=pytest.mark.slow) for name in ("FedAvgM", "Median")),
]


def answer(strategy, update):
    if strategy == "Scaffold":
        return {f"{channel}/{name}": update[name] for channel in ("update", "control") for name in update}
    if strategy == "FedNova":
        return {f"direction/{name}": update[name] for name in update} | {"size": np.ones(len(update), np.float32)}
    return update


def grids_of(folder, record):
    path = folder / checkpoint_name(record["round"])
    with path.open("rb") as file:
        return Grids.read(file_header(file, path.stat().st_size).metadata, NAMES)


def peak_bytes(pid):
    """Return the peak of a process's memory without its mapped files, which the system can drop."""
    fields = dict(line.split()[:2] for line in Path(f"/proc/{pid}/status").read_text().splitlines() if "kB" in line)
    return 1024 * (int(fields["VmHWM:"]) - int(fields["RssFile:"]))


@pytest.mark.slow
@pytest.mark.parametrize(("name", "update_type"), CASES)
def test_the_advice_holds(tmp_path, name, update_type):
    strategy = {"name": name, "parameters": PARAMETERS.get(name, {})}
    settings = {"strategy": strategy, "updateType": update_type, "minReports": CLIENTS}
    model = dict.fromkeys(NAMES, np.full(MODEL_BYTES // 4 // len(NAMES), 0.5, np.float32))
    update = encode_update(answer(name, model), 10, TrainingReport())
    with aggregator(tmp_path) as program, ThreadPoolExecutor(CLIENTS) as threads:
        record = program.initialise(model, strategy=strategy, updateType=update_type)
        for number in (1, 2):  # the second round reads the strategy's state
            grids = grids_of(tmp_path, record)
            body = b"".join((on_grids(update, model, grids, weight=10, seed=0) if grids else update).blocks)
            program.open(number, clients=CLIENTS, **settings)
            answers = threads.map(partial(program.upload, number, body=body), range(CLIENTS))
            assert [status for status, _ in answers] == [200] * CLIENTS
            record = program.wait(number, 120)["record"]
        peak = peak_bytes(program.process.pid)
    job = a_job().rounds(10).having(strategy=strategy, training={"updateType": update_type})
    needed = needs(job.build().spec, ModelSize(bytes=MODEL_BYTES))
    round_bytes = sum(file.stat().st_size for file in tmp_path.glob("*/round-*02.*"))
    assert needed.aggregator.least < peak < needed.aggregator.ample
    if update_type is None:  # three rounded uploads do not fill the room that many would
        assert needed.aggregator.ample < peak + 2 * MODEL_BYTES
    assert round_bytes > MODEL_BYTES
    assert CHECKPOINTS * round_bytes + STAGED * MODEL_BYTES <= 1.001 * needed.volume.ample  # headers are not counted
