"""FederatedJobs for tests on a real API server: small jobs and jobs that tests control."""

from pathlib import Path
from typing import Any

from tests.support.faults.points import FOLDER_VARIABLE
from tests.support.repository import ROOT
from tests.support.runs import manifest

TRAINER = "tests.support.faults.steady:Steady"
Document = dict[str, Any]


def a_job(name: str, *, clients: int = 2, rounds: int = 2, group: Document | None = None, **spec: Any) -> Document:
    """Build a job with fast rounds: a linear model on a few synthetic examples, no evaluation."""
    defaults = {
        "rounds": rounds,
        "seed": 7,
        "model": {"name": "linear"},
        "data": {"name": "synthetic-linear", "parameters": {"features": 3, "numSamples": 50, "numTestSamples": 20}},
        "training": {"epochs": 1, "batchSize": 50, "learningRate": 0.01},
        "clientGroups": [{"name": "clients", "replicas": clients, **(group or {})}],
        "evaluation": {"modes": []},
    }
    return manifest(name, **{**defaults, **spec})


def a_steered_job(
    name: str,
    folder: Path,
    *,
    clients: int = 2,
    rounds: int = 3,
    evaluated: bool = False,
    parameters: Document | None = None,
    group: Document | None = None,
    **spec: Any,
) -> Document:
    """Build a job whose trainer, `tests.support.faults.steady.Steady`, logs to a folder and can be paused."""
    folder.mkdir(exist_ok=True)
    template = steered_template(folder)
    job = a_job(
        name,
        clients=clients,
        rounds=rounds,
        group={"trainer": TRAINER, "template": template, **(group or {})},
        **{
            "model": {"name": "own", "parameters": parameters or {}},
            "training": {"epochs": 1, "learningRate": 0.01},  # a setting that the trainer does not read fails a job
            "evaluation": {"modes": ["Evaluator"], "template": template} if evaluated else {"modes": []},
            **spec,
        },
    )
    del job["spec"]["data"]
    return job


def steered_template(folder: Path) -> Document:
    """Build a pod template that gives the client access to the trainer and its folder."""
    variables = [{"name": FOLDER_VARIABLE, "value": str(folder)}, {"name": "PYTHONPATH", "value": str(ROOT)}]
    return {"spec": {"containers": [{"name": "client", "env": variables}]}}


def hold(folder: Path, *rounds: int | str) -> None:
    """Block training for a whole round, or for one client: ``"1-2"`` is client 1 in round 2."""
    for name in rounds:
        (folder / f"hold-{name}").touch()


def release(folder: Path, *rounds: int | str) -> None:
    """Unblock the trainers."""
    for name in rounds:
        (folder / f"hold-{name}").unlink()


def has_trained(folder: Path, round_number: int) -> bool:
    """Return whether any client has started training in a round."""
    file = folder / "trainings"
    return file.exists() and f'"round": {round_number},' in file.read_text(encoding="utf-8")
