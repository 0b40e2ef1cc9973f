"""Tell in `fedjob try` whether ``training.vectorize`` pays.

With that setting, a host trains a group of clients in one pass. This module times some clients in both ways, from the
initial model ``base``.
"""

# ruff: noqa: T201 - a command that prints its results

import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

from fedjob_client._host.clients import HostedClients
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._tasks.training_checks import check_job
from fedjob_client._training.copies import lent
from fedjob_client._training.training import trained
from fedjob_client._vectorize.group import Group
from fedjob_client.errors import Cancelled
from fedjob_client.settings import trial_settings
from fedjob_client.trainer import Params, TrainConfig
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig

MAX_SECONDS: Final = 2.0
"""The time limit of one pass. It trains as many clients as took half of this time one by one."""
PASSES: Final = 3
"""The fastest pass counts, since the first one also fills caches."""
WORTHWHILE: Final = 1.25
"""The least speed-up for which the setting is recommended."""


def tell_gain(host: ClientConfig, base: Params, preparation: Preparation | None) -> dict[str, Any]:
    """Train a host's clients one by one and in groups, and print which is faster; return the figures, if any."""
    assert host.training is not None
    is_set = bool(host.training.vectorize)
    try:
        with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
            count, alone, together = _Race(host, Path(folder), base, preparation).seconds()
    except Cancelled:
        why = f"not measured, since a few clients take more than {MAX_SECONDS:g} s"
        print(f"vectorize: possible; {why}; compare some rounds with and without spec.training.vectorize")
        return {}
    except Exception:
        if is_set:
            raise
        return {}  # nobody has asked for it
    gain = alone / together
    timing = f"a worker trains {count} clients in {together:.2g} s together, and in {alone:.2g} s one by one"
    if is_set:
        print(f"vectorize: {timing}{'; the setting gains nothing here' if gain < 1 else ''}")
    elif gain >= WORTHWHILE:
        print(f"vectorize: {timing}; set spec.training.vectorize: true")
    else:
        print(f"vectorize: {timing}; the setting would gain little")
    return {"vectorize": {"clients": count, "seconds_together": together, "seconds_one_by_one": alone}}


class _Race:
    """Times a host's clients one by one and in groups, including the loading and storing of their states."""

    def __init__(self, host: ClientConfig, folder: Path, base: Params, preparation: Preparation | None) -> None:
        assert host.training is not None
        check_job(host)
        self._clients = HostedClients(host, trial_settings(folder))
        self._base = base
        self._training = host.training
        self._call = partial(self._clients.call, step=(1, 0), preparation=preparation)  # as the training of round 1
        # An algorithm such as Scaffold corrects the gradients. An empty correction stands in for its own.
        self._correction: Params | None = {} if host.traits.needs_sgd else None
        self._indices = self._clients.indices
        self._deadline = 0.0
        self._group = self._call(host.index, lambda job: Group(job.inner, base, self._config(job)))

    def seconds(self) -> tuple[int, float, float]:
        """Return a number of clients, and their best times one by one and together. Raises `Cancelled` if too slow."""
        self._timed(self._choose_clients)
        passes = [(self._timed(self._one_by_one), self._timed(self._together)) for _ in range(PASSES)]
        return len(self._indices), min(alone for alone, _ in passes), min(together for _, together in passes)

    def _timed(self, train: Callable[[], None]) -> float:
        began = time.perf_counter()
        self._deadline = began + MAX_SECONDS
        train()
        return time.perf_counter() - began

    def _config(self, job: Loaded) -> TrainConfig:
        settings = dict(self._training) | {"seed": job.config.index}
        return TrainConfig(**settings, round=1, check_cancelled=self._check_time, correction=self._correction)

    def _check_time(self) -> None:
        if time.perf_counter() > self._deadline:
            raise Cancelled("the measurement takes too long")

    def _choose_clients(self) -> None:
        """Keep the clients that train within half of the time limit, but at least two."""
        for count, index in enumerate(self._indices, 1):
            self._call(index, self._train)
            if count > 1 and time.perf_counter() > self._deadline - MAX_SECONDS / 2:
                self._indices = self._indices[:count]
                return

    def _one_by_one(self) -> None:
        for index in self._indices:
            self._call(index, self._train)

    def _train(self, job: Loaded) -> None:
        trained(job.trainer, lent(job.trainer, self._base, "train"), self._config(job))

    def _together(self) -> None:
        group = self._group
        for begin in range(0, len(self._indices), group.width):
            indices = self._indices[begin : begin + group.width]
            group.train([self._call(index, lambda job: group.lane(job.inner, self._config(job))) for index in indices])
