"""A column with many values takes little memory, and trains to the same bits as its indicators."""

import tracemalloc

import numpy as np
import pytest

from fedjob_client._training.simulation import run_rounds
from fedjob_client.trainer import EvalConfig
from fedjob_protocol._steps.averaging import as_algorithm
from fedjob_protocol.strategies._fedavg import FedAvg
from fedjob_protocol.training import TrainingConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.newton.strategy import Newton
from fedjob_workloads._tables.site import preprocessing
from fedjob_workloads._tables.site.prediction import predict_rows
from tests.support.cohorts import OUTCOMES, cohort, trainers


def coded(model, rows, codes):
    columns = cohort(0, rows, model if model in OUTCOMES else "logistic")
    return {"north": columns | {"diagnosis": np.arange(rows) % codes}}


def trained(loaded, batch):
    _, preparation = survey_here(loaded)
    algorithm, training = as_algorithm(FedAvg() if batch else Newton()), TrainingConfig(epochs=1, batch_size=batch or 1)
    model = run_rounds(algorithm, [*loaded.values()], preparation, rounds=1, training=training).state.model
    return {name: array.tobytes() for name, array in model.items()}, loaded["north"].evaluate(
        model, EvalConfig(round=1)
    )


@pytest.mark.parametrize(
    ("model", "batch"),
    [
        ("logistic", 64),
        ("mlp", 64),
        ("cox", 64),
        ("linear", 2000),
        ("softmax", 2000),
        ("cox", None),
        ("logistic", None),
    ],
)
def test_sparse_inputs_give_the_model_and_the_metrics_of_dense_ones(tmp_path, monkeypatch, model, batch):
    found = {}
    for cells in (0, np.inf):
        monkeypatch.setattr(preprocessing, "_SPARSE_CELLS", cells)
        loaded = trainers(tmp_path, coded(model, 1100, 30), model, newton=not batch, categorical=["diagnosis"])
        result, x = trained(loaded, batch), loaded["north"].dataset.train.x
        found[isinstance(x, np.ndarray)] = result, (x[:, 1:30] @ np.arange(1, 30)).tolist()
    assert found[False] == found[True]


@pytest.mark.costly
def test_memory_does_not_grow_with_rows_times_values(tmp_path):
    loaded = trainers(tmp_path, coded("logistic", 30_000, 600), newton=False, categorical=["diagnosis"])
    tracemalloc.start()
    try:
        trained(loaded, 256)
        north = loaded["north"]
        assert len(predict_rows(north, north.init(0), north.site.train.table)["outputs"]) == 30_000
        assert tracemalloc.get_traced_memory()[1] < 0.6 * 30_000 * 600 * 4
    finally:
        tracemalloc.stop()
