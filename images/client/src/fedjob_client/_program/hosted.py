"""Load a host, and describe its clients to the operator.

Only the first client is loaded at the start. The examples of the others are counted when the operator asks.
"""

import asyncio
import logging
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from fedjob_client._host.clients import HostedClients
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.backend import gpu_use, job_backend
from fedjob_client._program.data_info import data_info
from fedjob_client._program.steps import Steps
from fedjob_client._secure.job import party_of
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.turns import Turns
from fedjob_client._training import training
from fedjob_client.settings import Settings
from fedjob_protocol._messages.client_api import ClientInfo
from fedjob_protocol._messages.host_api import ClientCount, CountRequest
from fedjob_protocol.config import ClientConfig

COUNTING_SECONDS: Final = 0.02
"""The time for which one call in the trainers' thread goes on counting for further clients."""


class LoadedHost:
    """A host's clients, and the description of the first one, whose trainer shows errors at the start.

    Raises:
        ClientError: The trainer, the data or the model file cannot be used.
    """

    def __init__(self, config: ClientConfig, settings: Settings) -> None:
        if not logging.getLogger().isEnabledFor(logging.DEBUG):  # several lines for each of thousands of trainings
            logging.getLogger(training.__name__).setLevel(logging.WARNING)
        self.config = config
        self.clients = HostedClients(config, settings)
        self.party = party_of(config, settings)
        """The host's participant in secure aggregation, if the job has that."""
        identity = self.party.identity.public if self.party else None
        of_host = {"identity": identity, "takes_guests": config.takes_guests}
        self.info = self.clients.call(config.index, _info).model_copy(update=of_host)
        self._counted: dict[int, ClientCount] = {}

    def observe(self, job: Loaded) -> None:
        """Note the device of a client that has trained. Before, it was only expected."""
        if self.info.has_table or self.info.backend == "gpu":
            self.info = self.info.model_copy(update=_device(job))

    async def count(self, steps: Steps, request: CountRequest, seconds: float) -> dict[int, ClientCount]:
        """Return the counts that are ready within some seconds. For thousands of clients, the operator asks again.

        A client whose trainer fails announces no examples; its training will report the failure.
        """
        began = time.monotonic()
        if request.is_ahead and steps.round is not None:  # the counts are not needed yet, so the training goes first
            has_round_ended = await steps.round.wait(seconds)
            if not has_round_ended:
                return {}
        seconds_left = max(began + seconds - time.monotonic(), 1)
        with suppress(TimeoutError):  # a count that has begun goes on, for the next request
            async with asyncio.timeout(seconds_left):
                while uncounted := [client for client in request.clients if client not in self._counted]:
                    await steps.turns.worker.run(partial(self._count_some, steps.turns, uncounted))
        return {client: self._counted[client] for client in request.clients if client in self._counted}

    def _count_some(self, turns: Turns, clients: Sequence[int]) -> None:
        """Count for as many clients as `COUNTING_SECONDS` allow, but at least for one.

        Switching to the trainers' thread takes as long as one count, so it is not done for each. ``turns`` runs one
        client's code at a time, and returns its failure as a value.
        """
        end = time.monotonic() + COUNTING_SECONDS
        for client in clients:
            if client in self._counted:
                continue
            outcome = turns.take(client, "counting the examples", partial(self.clients.call, client, data_info))
            fields = {} if isinstance(outcome, TrainerFailed) else outcome
            self._counted[client] = ClientCount(examples=fields.get("examples"), labels=fields.get("labels"))
            if time.monotonic() > end:
                return


def _info(job: Loaded) -> ClientInfo:
    config = job.config
    identity = {"job_uid": config.job_uid, "role": config.role, "index": config.index, "name": config.name}
    return ClientInfo.model_validate(identity | _device(job) | data_info(job))


def _device(job: Loaded) -> dict[str, object]:
    return {"backend": job_backend(job.config, job.trainer), **gpu_use(job.config, job.trainer)}
