"""Train the same clients on a host, and with a trainer that lives through all rounds."""

import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np

from fedjob_client._host.clients import HostedClients
from fedjob_client._lifecycle.generators import FirstStates
from fedjob_client._lifecycle.keeper import StateKeeper, StateSettings
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.model_signature import MeaningTracker
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._program.service import load_job
from fedjob_client._training.training import delta_of
from fedjob_client.settings import Settings, set_identity
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol.config import ClientConfig
from tests.unit.client.builders import a_config

CLIENTS = 3
ROUNDS = (1, 2, 3)


def a_host_config(trainer: Any = None, *, data: dict[str, Any] | None = None, **values: Any) -> ClientConfig:
    """Build the config of a host with all parts of a data set; the trainer may be a class."""
    name = f"{trainer.__module__}:{trainer.__qualname__}" if isinstance(trainer, type) else trainer
    partition = {"scheme": "Dirichlet", "alpha": 5, "index": 0, "count": CLIENTS, "seed": 3}
    data = {"name": "digits", "maxTrainSamples": 90, "partition": partition} | (data or {})
    return a_config(**{"trainer": name, "data": data, "hosts": CLIENTS, "group": "clients", "seed": 5} | values)


def trained(base: Params, number: int, loaded: Any) -> dict[str, bytes]:
    """Return the bits of a client's update in a round."""
    config = TrainConfig(round=number, seed=100 * number + loaded.config.index, batch_size=8, learning_rate=0.05)
    update = loaded.trainer.train({name: np.array(array) for name, array in base.items()}, config)
    return {name: array.tobytes() for name, array in delta_of(update, base).items()}


def initial_model(config: ClientConfig) -> Params:
    """Return the job's first model."""
    with mock.patch.dict(os.environ):
        set_identity(os.environ, config)
        return load_job(config.of_client(config.index), Settings()).trainer.init(config.seed)


def alone(config: ClientConfig, base: Params) -> dict[tuple[int, int], dict[str, bytes]]:
    """Return the updates by client and round, from one trainer for each client."""
    found = {}
    for index in range(CLIENTS):
        with mock.patch.dict(os.environ):
            set_identity(os.environ, config.of_client(index))
            loaded = load_job(config.of_client(index), Settings())
            found |= {(index, number): trained(base, number, loaded) for number in ROUNDS}
    return found


def hosted(host: Callable[[], HostedClients], base: Params) -> dict[tuple[int, int], dict[str, bytes]]:
    """Return the updates by client and round; ``host`` is asked for the host of each round."""
    found = {}
    with mock.patch.dict(os.environ):
        for number in ROUNDS:
            clients = host()
            for index in clients.indices[:: 1 if number % 2 else -1]:
                found[index, number] = clients.call(index, partial(trained, base, number), step=(number, 0))
    return found


def assert_same_on_hosts(config: ClientConfig, folder: Path | None) -> None:
    """Assert that a host gives the updates of separate processes, also if each round has a new one."""
    base = initial_model(config)
    expected = alone(config, base)
    with mock.patch.dict(os.environ):
        host = HostedClients(config, Settings(state_dir=folder and folder / "kept"))
    assert hosted(lambda: host, base) == expected
    if folder:
        assert hosted(lambda: HostedClients(config, Settings(state_dir=folder / "restarted")), base) == expected


def state_files(folder: Path) -> list[Path]:
    """Return all files below a state directory."""
    return sorted(path for path in folder.rglob("*") if path.is_file())


def loaded_with(config: ClientConfig, context: Any, trainer: Any, model: Any) -> Loaded:
    """Return a job around a trainer that a test has made itself."""
    keeper = StateKeeper(config.index, TrainerProfile(FirstStates(config.seed)), StateSettings())
    provenance = ProvenanceTracker(config, config.data, Settings())
    return Loaded(config, context, lambda: trainer, model, keeper, provenance, MeaningTracker(hides_names=True))
