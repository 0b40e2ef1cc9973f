"""Convert a Flower app to a job."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

from flwr.app import ConfigRecord
from flwr.common import Parameters
from flwr.common.config import get_fused_config_from_dir, get_project_config, parse_config_args
from flwr.serverapp.strategy import Strategy

from fedjob_client.flower.start import SUPERNODES, Start, _Nodes, start
from fedjob_client.flower.strategies import _strategy

ROUND_NAMES: Final = ("server-round", "server_round")
"""Settings with the number of the round, which clients always get."""
MAX_ROUNDS: Final = 1000
"""Rounds whose settings are read. Later rounds use the last ones."""


def job_of(folder: Path, run_config: Sequence[str]) -> dict[str, Any]:
    """Convert a Flower app to the name, spec and notes of a job.

    Args:
        folder: Directory with its `pyproject.toml`.
        run_config: Overrides as for `flwr run --run-config`.

    Raises:
        TrainerError: The app is not supported.
    """
    project = get_project_config(folder)
    flower = project["tool"]["flwr"]
    config = get_fused_config_from_dir(folder, parse_config_args(list(run_config) or None))
    apps = flower["app"]["components"]
    found = start(apps["serverapp"], config)
    clients = _supernodes(flower)
    strategy, notes = _strategy(found.strategy)
    sent = _sent(found, "train", clients, min(found.rounds, MAX_ROUNDS))
    train, trained = sent[0]
    ((evaluate, evaluated),) = _sent(found, "evaluate", clients, 1)
    more = {"order": _order(found.arrays or ()), "changes": _changes(sent), "evaluate": evaluate}
    parameters = {**apps, "config": config, **{name: value for name, value in more.items() if value}}
    # A percentage also fits other numbers of clients.
    share = f"{100 * trained // clients}%" if clients <= 100 else trained
    modes = [*(["Evaluator"] if found.evaluate_fn else []), *(["Clients"] if evaluated else [])]
    spec = {
        "rounds": found.rounds,
        "model": {"name": "flower", "parameters": parameters},
        "data": {"name": "flower", "partition": {"scheme": "IID"}},
        **({"training": {"parameters": train}} if train else {}),
        **({"strategy": strategy} if strategy["name"] != "FedAvg" else {}),
        **({"roundPolicy": {"clientsPerRound": share}} if trained < clients else {}),
        "clientGroups": [{"name": "clients", "replicas": clients, "trainer": "fedjob_client.flower:App"}],
        "evaluation": {"modes": modes},
    }
    return {"name": project["project"]["name"], "spec": spec, "notes": notes}


def _supernodes(flower: Mapping[str, Any]) -> int:
    federations = flower.get("federations", {})
    options = federations.get(federations.get("default"), {}).get("options", {})
    return int(options.get("num-supernodes", SUPERNODES))


def _sent(found: Start, kind: str, clients: int, rounds: int) -> list[tuple[dict[str, Any], int]]:
    """Return the settings that a strategy sends in each round, and the number of receivers."""
    strategy, nodes = found.strategy, _Nodes(clients)
    is_new, is_train = isinstance(strategy, Strategy), kind == "train"
    given = ConfigRecord(dict(found.train_config if is_train else found.evaluate_config))
    sent = []
    for number in range(1, rounds + 1):
        if is_new:
            configure = strategy.configure_train if is_train else strategy.configure_evaluate
            messages = list(configure(number, found.arrays, given, nodes))
            records = list(messages[0].content.config_records.values()) if messages else []
        else:
            configure = strategy.configure_fit if is_train else strategy.configure_evaluate
            messages = configure(number, Parameters([], ""), nodes)
            records = [instructions.config for _, instructions in messages[:1]]
        settings = {name: value for record in records for name, value in record.items() if name not in ROUND_NAMES}
        sent.append((settings, len(messages)))
    return sent


def _order(names: Iterable[str]) -> list[int]:
    """Return the position of each name among the sorted ones; nothing if the names are numbers."""
    positions = {name: position for position, name in enumerate(sorted(names))}
    return [] if all(name.isdigit() for name in positions) else [positions[name] for name in names]


def _changes(sent: Sequence[tuple[Mapping[str, Any], int]]) -> dict[str, dict[str, Any]]:
    """Return the settings that change in a round, by its number."""
    changes = {}
    for number, ((before, _), (now, _)) in enumerate(pairwise(sent), start=2):
        if new := {name: value for name, value in now.items() if before.get(name) != value}:
            changes[str(number)] = new
    return changes
