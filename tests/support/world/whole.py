"""A simulated world of whole programs, which call each other through their HTTP APIs."""

import asyncio
import logging
import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any
from unittest.mock import patch

from fedjob_client._tasks import work
from fedjob_client._tasks.training import train_for
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._api.resolve import is_secure, layout
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.clients import hosted_clients, pod_index
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._privacy.credentials import IDENTITY_VARIABLE, identity_secret
from tests.support.world.aggregator import Volume
from tests.support.world.http import Session
from tests.support.world.programs import WholeAggregator, WholeClient, client_edges, owned_task
from tests.support.world.secrecy import Secrecy
from tests.support.world.simulation import RATES
from tests.support.world.world import Outcome, Setting, World

JOB_KEY = "simulated"
CRASHES = ("operator killed", "aggregator crashed", "client crashed")
"""The faults that have an opportunity at every step of their program."""
WHOLE_RATES = {
    **{name: rate / 3 for name, rate in RATES.items() if name not in ("evaluator killed", "data away")},
    "trainer raised": 0.05,
    "aggregator crashed": 0.005,
    "client crashed": 0.005,
}
"""Lower than `RATES`: these jobs take more steps, and the faults should last until their end."""


class InjectedError(Exception):
    """The fault of a trainer."""


class WholeWorld(World):
    """One schedule of a job without an evaluator. Only clients with a trainer of their own have a claim."""

    aggregator_class = WholeAggregator

    def __init__(self, setting: Setting, seed: int, **rules: Any) -> None:
        super().__init__(setting, seed, **rules)
        job = setting.job
        self.secrecy = Secrecy(has_masks=is_secure(job.spec))
        self.programs = HttpPrograms(Session(self.network, self.secrecy.asked), job_key=JOB_KEY)
        self._job = job.model_copy(update={"status": FederatedJobStatus(layout=layout(job.spec))})
        self._disks = Volume("the clients")
        self._starts = Counter[int]()
        self._trainings: set[tuple[int, int]] = set()

    def run(self) -> Outcome:
        handler = logging.Handler(logging.ERROR)
        handler.emit = self._logged
        with (
            client_edges(),
            patch.object(os, "fsync", self.secrecy.synced),
            patch.object(work, "train_for", self._train),
            patch.object(logging.root, "handlers", [*logging.root.handlers, handler]),
        ):
            return super().run()

    async def _run(self) -> Outcome:
        asyncio.get_running_loop().set_task_factory(owned_task)
        return await super()._run()

    def outcome(self, *, finished: bool) -> Outcome:
        outcome = super().outcome(finished=finished)
        return replace(outcome, revealed=frozenset(self.secrecy.revealed), trainings=frozenset(self._trainings))

    def _logged(self, record: logging.LogRecord) -> None:
        """End with an exception that a program has survived, unless it is a fault of the schedule."""
        if record.exc_info and not isinstance(error := record.exc_info[1], InjectedError | OSError):
            self.end(error)

    def _written(self, before: FederatedJobStatus, after: FederatedJobStatus) -> None:
        super()._written(before, after)
        self.secrecy.written(after)

    def _slots(self) -> Iterator[tuple[PodRole, int]]:
        slots = super()._slots()
        return ((role, at) for role, at in slots if role is not PodRole.CLIENT or pod_index(self._job, at) == at)

    def _begin(self, role: PodRole, index: int) -> Any:
        if role is PodRole.AGGREGATOR:
            program = super()._begin(role, index)
        else:
            self._starts[index] += 1
            config = client_config(self._job, role=role, index=index, as_host=True)
            os.environ[IDENTITY_VARIABLE] = identity_secret(JOB_KEY, index)
            folder = self._disks.folder / f"{index}-{0 if config.trainer else self._starts[index]}"
            program = WholeClient(self.simulation, self.network, config, folder, self.secrecy)
        program.at_step = partial(self._crash, role, program)
        return program

    def _crash(self, role: PodRole, program: Any) -> None:
        view = next((view for view in self.pods.running(role) if self.network.program_at(view.url) is program), None)
        if view is not None and self.faults.strikes(f"{role} crashed"):
            self.pods.kill(view)

    def _train(self, job: Any, base: Any, number: int, *others: Any) -> Any:
        update, index = train_for(job, base, number, *others), job.config.index
        if self._raises():  # at the end, when it has changed its state and its memory
            raise InjectedError
        self._trainings.add((number, index))
        if not hosted_clients(self._job, PodRole.CLIENT, index):
            # A host trains again where it cannot take a client out of a sum.
            self.invariants.trained(str(self._starts[index]), index, number)
        return update
