"""Keep a client's last model, and fetch only what the next one needs."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace

from fedjob_client._tasks.transfer.download import Download
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm, halved
from fedjob_client._tasks.transfer.responses import TransferError
from fedjob_client._training.model_files import LoadedModel, decoded
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._steps.checkpoint import SHARED_KEY
from fedjob_protocol.aggregator_api import STATE_KEY


class ModelCache:
    """Loads models with ``download``. ``job_uid`` returns the client's current job."""

    def __init__(
        self, download: Callable[[ModelOrigin, float, ModelForm], Awaitable[Download]], job_uid: Callable[[], str]
    ) -> None:
        self._download = download
        self._job_uid = job_uid
        self.last: LoadedModel | None = None
        self._initial: LoadedModel | None = None
        """The model of round 0, once a step has needed it."""

    async def load(self, source: ModelOrigin, *, seconds: float, with_state: bool, form: ModelForm) -> LoadedModel:
        """Return a model, fetched unless it is the last one; ``with_state`` adds the arrays of the algorithm.

        Raises:
            TransferError: It cannot be fetched or decoded.
        """
        model = self.last
        job_uid = self._job_uid()
        clock = asyncio.get_running_loop().time
        deadline = clock() + seconds
        if form.initial is None:
            self._initial = None
        elif self._initial is None or self._initial.digest != form.initial.digest:
            self._initial = await self._decoded(form.initial, seconds)
        initial = self._initial
        if initial and initial.digest == source.digest:  # round 1 needs no second download
            model = initial
        if model is None or model.digest != source.digest or not form.fits(model):
            if not form.keeps_last:
                model = self.last = None
            model = await self._decoded(source, deadline - clock(), form)
        if form.can_halve(model):
            model = await asyncio.to_thread(halved, model, form.halves)
        lacks_state = SHARED_KEY in model.metadata and model.arrays is None  # it has one, which is not fetched yet
        if with_state and lacks_state:
            state_fields = {"model_url": f"{source.model_url}/state", "digest": model.metadata.get(STATE_KEY, "")}
            state = await self._decoded(source.model_copy(update=state_fields), deadline - clock())
            model = replace(model, arrays=state.params)
        if self._job_uid() == job_uid:  # otherwise the client has begun another job
            self.last = model
        return replace(model, initial=initial.params) if initial else model

    async def _decoded(self, source: ModelOrigin, seconds: float, form: ModelForm = CHECKPOINT) -> LoadedModel:
        download = await self._download(source, seconds, form)
        is_checkpoint = source.digest is not None
        try:
            model = decoded(
                download.data, download.digest, source.round, is_checkpoint=is_checkpoint, halves=bool(form.halves)
            )
        except Refusal as refusal:
            message = f"{source.model_url}: {refusal.detail}"
            raise TransferError(message, retryable=False, code=refusal.code) from refusal
        if not form.fits(model):
            raise TransferError(f"{source.model_url} has other tensors in 16 bits than were asked for", retryable=False)
        return replace(model, halves_key=download.halves_key)
