"""Trains XGBoost on some CSV files, pooled or in its federated mode. It runs in XGBoost's environment.

Its argument is a JSON object. It writes ``result.json`` and ``model.json`` to the working folder.
"""

import json
import multiprocessing
import os
import socket
import sys
import time
from multiprocessing.connection import wait
from pathlib import Path
from typing import Any, Final

import numpy as np
from pyarrow import csv

sys.modules.update(dict.fromkeys(["sklearn"]))  # type: ignore[arg-type]  # XGBoost would spend seconds to import it

import xgboost  # noqa: E402 - as above

PORT: Final = 9091
"""Free, because the network namespace is new."""


def _read(path: str) -> Any:
    return np.column_stack([column.to_numpy().astype(np.float32) for column in csv.read_csv(path).columns])


def _train(files: list[str], threads: int, task: dict[str, Any]) -> None:
    table = np.concatenate([_read(path) for path in files])
    x, labels = np.ascontiguousarray(table[:, :-1]), table[:, -1]
    xgboost.collective.broadcast("all have read their files", 0)
    began = time.perf_counter()
    kind = getattr(xgboost, task["matrix"])
    settings = {"objective": "binary:logistic", "tree_method": "hist", "max_depth": 6, "eta": 0.1, "nthread": threads}
    model = xgboost.train(settings, kind(x, labels, nthread=threads), task["trees"])
    seconds = time.perf_counter() - began
    if xgboost.collective.get_rank() == 0:
        model.save_model("model.json")
        Path("result.json").write_text(json.dumps({"seconds": seconds}), encoding="utf-8")


def _work(rank: int, task: dict[str, Any]) -> None:
    files = task["files"]
    with xgboost.collective.CommunicatorContext(
        dmlc_communicator="federated",
        federated_server_address=f"127.0.0.1:{PORT}",
        federated_world_size=len(files),
        federated_rank=rank,
    ):
        _train([files[rank]], max(1, len(os.sched_getaffinity(0)) // len(files)), task)


def _serve(sites: int) -> None:
    from xgboost.federated import run_federated_server  # noqa: PLC0415 - only the full wheel can

    run_federated_server(sites, PORT)


def _federate(task: dict[str, Any]) -> None:
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        sys.exit("XGBoost's server listens on all interfaces, so it runs only in a network namespace that has none")
    fork = multiprocessing.get_context("fork")
    server = fork.Process(target=_serve, args=(len(task["files"]),), daemon=True)
    server.start()
    while server.is_alive() and not _is_listening():
        time.sleep(0.01)
    workers = [fork.Process(target=_work, args=(rank, task), daemon=True) for rank in range(len(task["files"]))]
    for worker in workers:
        worker.start()
    while running := [worker.sentinel for worker in workers if worker.is_alive()]:
        if any(each.exitcode for each in (server, *workers)):
            break
        wait(running, timeout=1)
    sys.exit(any(worker.exitcode != 0 for worker in workers))


def _is_listening() -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", PORT)) == 0


if __name__ == "__main__":
    given = json.loads(sys.argv[1])
    if given["federated"]:
        _federate(given)
    else:
        _train(given["files"], len(os.sched_getaffinity(0)), given)
