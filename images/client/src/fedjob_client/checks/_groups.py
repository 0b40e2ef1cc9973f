"""The part of ``fedjob try`` about ``training.vectorize``: whether it is possible, and whether it pays."""

# ruff: noqa: T201 - a command that prints its results

import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import trainer_class
from fedjob_client._vectorized import Group
from fedjob_client.errors import Cancelled
from fedjob_client.host.clients import HostedClients
from fedjob_client.local._copies import lent
from fedjob_client.local.training import trained
from fedjob_client.settings import Settings
from fedjob_client.tasks._lanes import Lane, check_class, group_of, lane_of, train_lanes
from fedjob_client.tasks._training_checks import check_training, try_group
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.tables.preparation import Preparation

MAX_SECONDS: Final = 2.0
"""Time for the trainings of all clients. Those that take longer are busy with arithmetic, which a group has too."""
PASSES: Final = 3
"""The first fills caches."""
WORTHWHILE: Final = 1.25


def check_possible(job: Loaded) -> None:
    """Raise the error with which a client would refuse the settings of the training."""
    check_training(job)
    if (training := job.config.training) and training.vectorize:
        try_group(job, training)


def tell_gain(host: ClientConfig, base: Params, preparation: Preparation | None) -> dict[str, Any]:
    """Train a host's clients one by one and in groups, and print which is faster; return the figures, if any."""
    assert host.training is not None
    is_set = bool(host.training.vectorize)
    try:
        if kind := trainer_class(host):
            check_class(kind)
        with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
            alone, together = _Race(host, Path(folder), base, preparation).seconds()
    except Cancelled:
        if is_set:
            print(f"vectorize: possible; not measured, since {host.hosts} clients take more than {MAX_SECONDS:g} s")
        return {}
    except Exception:
        if is_set:
            raise
        return {}  # nobody has asked for it
    gain = alone / together
    found = f"a host trains {host.hosts} clients in {together:.2g} s together, and in {alone:.2g} s one by one"
    if is_set:
        print(f"vectorize: {found}{'; the setting gains nothing here' if gain < 1 else ''}")
    elif gain >= WORTHWHILE:
        print(f"vectorize: {found}; set spec.training.vectorize: true")
    return {"vectorize": {"clients": host.hosts, "seconds_together": together, "seconds_one_by_one": alone}}


class _Race:
    """Both ways on one host, each with the life cycle of its clients."""

    def __init__(self, host: ClientConfig, folder: Path, base: Params, preparation: Preparation | None) -> None:
        assert host.training is not None
        self._clients, self._base, self._training = HostedClients(host, Settings(state_dir=folder)), base, host.training
        self._call = partial(self._clients.call, step=(1, 0), preparation=preparation)
        self._correction: Params | None = {} if host.traits.needs_sgd else None
        self._group: Group | None = None
        self._end = 0.0

    def seconds(self) -> tuple[float, float]:
        """Return the best times one by one, and together. Raises `Cancelled` if they take too long."""
        self._call(self._clients.indices[0], lambda job: try_group(job, self._training, self._base))
        passes = [(self._timed(self._one_by_one), self._timed(self._together)) for _ in range(PASSES)]
        return min(alone for alone, _ in passes), min(together for _, together in passes)

    def _timed(self, train: Callable[[], None]) -> float:
        began = time.perf_counter()
        self._end = began + MAX_SECONDS
        train()
        return time.perf_counter() - began

    def _config(self, job: Loaded) -> TrainConfig:
        settings = dict(self._training) | {"seed": job.config.index}
        return TrainConfig(**settings, round=1, check_cancelled=self._check_time, correction=self._correction)

    def _check_time(self) -> None:
        if time.perf_counter() > self._end:
            raise Cancelled("the measurement takes too long")

    def _one_by_one(self) -> None:
        for index in self._clients.indices:
            self._call(
                index, lambda job: trained(job.trainer, lent(job.trainer, self._base, "train"), self._config(job))
            )

    def _together(self) -> None:
        lanes, self._group = list[Lane](), None
        for index in self._clients.indices:
            group, lane = self._call(index, self._lane)
            lanes += [lane] if lane else []
            if lanes and (len(lanes) == group.width or index == self._clients.indices[-1]):
                train_lanes(group, lanes)
                lanes = []

    def _lane(self, job: Loaded) -> tuple[Group, Lane | None]:
        config = self._config(job)
        self._group = self._group or group_of(job.trainer, self._base, config)
        return self._group, lane_of(self._group, job.trainer, config)
