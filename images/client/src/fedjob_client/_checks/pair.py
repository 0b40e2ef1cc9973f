"""Train two clients one after the other in this process, and return digests of their updates.

`fedjob try` runs this in a fresh process for each order of the two. If the digests differ, the trainer shares state
between clients, and cannot run on a host.
"""

import tempfile
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import xxhash

from fedjob_client._checks.leaks import Order, Outcome
from fedjob_client._host.clients import HostedClients
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import own_modules
from fedjob_client._lifecycle.module_state import digests_of
from fedjob_client._training.training import delta_of, trained
from fedjob_client.errors import explained
from fedjob_client.settings import trial_settings
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig


@dataclass(frozen=True, slots=True, kw_only=True)
class Pair:
    """The work of two neighbouring clients."""

    config: ClientConfig
    """The configuration of their host."""
    trainings: Mapping[int, TrainingConfig]
    base: Params
    """The model from which both start."""
    preparation: Preparation | None
    folder: Path
    """The folder for the clients' states; the caller removes it."""


def train_in_order(pair: Pair, clients: tuple[int, ...], *, watches: bool) -> Order:
    """Import the trainer and train some clients. ``watches`` also finds the globals that they change."""
    host = HostedClients(pair.config, trial_settings(Path(tempfile.mkdtemp(dir=pair.folder))))
    modules = own_modules(pair.config) if watches else []
    before = digests_of(modules)
    outcomes = {}
    first_training = (1, 0)  # round 1, before its evaluation
    for client in clients:
        try:
            work = partial(trained_digest, pair.base, pair.trainings[client], 1)
            digest = host.call(client, work, step=first_training, preparation=pair.preparation)
            outcomes[client] = Outcome(digest=digest)
        except Exception as error:  # noqa: BLE001 - the trainer's own
            outcomes[client] = Outcome(digest=type(error).__name__, error=explained(error))
    changed = [name for name, digest in digests_of(modules).items() if digest != before.get(name)]
    return Order(outcomes=outcomes, changed=changed)


def trained_digest(base: Params, training: TrainingConfig, number: int, job: Loaded) -> str:
    """Train a round, and return a digest of all that enters the model. That excludes metrics, which may hold times."""
    params = {name: array.copy() for name, array in base.items()}
    update = trained(job.trainer, params, TrainConfig(**dict(training), round=number))
    return _update_digest(delta_of(update, base), update.num_examples)


def _update_digest(delta: Params, examples: int) -> str:
    digest = xxhash.xxh3_128(str(examples).encode())
    for name in sorted(delta):
        digest.update(delta[name].tobytes())
    return digest.hexdigest()
