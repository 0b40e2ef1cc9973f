"""Keep a client's last model, and fetch only what the next one needs: its rounded steps, or else its file."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace
from typing import Literal

from pydantic import TypeAdapter

from fedjob_client._remote.disk_space import DiskError
from fedjob_client._tasks.transfer.download import Download
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm, halved, view_of
from fedjob_client._tasks.transfer.responses import TransferError
from fedjob_client._training.model_files import LoadedModel, decoded, digest_of
from fedjob_client._training.next_model import DownloadedStep, after_step, read_step
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.halves import Halves, key_of
from fedjob_protocol._steps.checkpoint import SHARED_KEY
from fedjob_protocol.aggregator_api import STATE_KEY

_log = logging.getLogger(__name__)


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
        self._steps: dict[str | None, DownloadedStep] = {}
        """The rounded steps that have arrived while an earlier one is missing, by the digest to which they lead."""

    async def load(self, source: ModelOrigin, *, seconds: float, with_state: bool, form: ModelForm) -> LoadedModel:
        """Return a model, fetched unless it is the last one; ``with_state`` adds the arrays of the algorithm.

        Raises:
            TransferError: It cannot be fetched or decoded.
        """
        try:
            return await self._load(source, seconds=seconds, with_state=with_state, form=form)
        except DiskError as error:
            _log.error("%s", error)
            raise TransferError(error.public, retryable=False) from error

    async def _load(self, source: ModelOrigin, *, seconds: float, with_state: bool, form: ModelForm) -> LoadedModel:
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
        if model is not None and model.digest != source.digest and form.fits(model):
            model = await self._after_steps(model, source, deadline, form)
        if model is None or model.digest != source.digest or not form.fits(model):
            if not form.keeps_last:
                model = self.last = None
            model = await self._decoded(source, deadline - clock(), form)
        if form.can_halve(model):
            model = await asyncio.to_thread(halved, model, form.halves)
        if form.is_signed and model.halves_key and model.view is None:
            halves = model.halves or await self._halves(source, deadline)
            model = replace(model, view=await asyncio.to_thread(view_of, model, halves))
        lacks_state = SHARED_KEY in model.metadata and model.arrays is None  # it has one, which is not fetched yet
        if with_state and lacks_state:
            state_fields = {"model_url": f"{source.model_url}/state", "digest": model.metadata.get(STATE_KEY, "")}
            state = await self._decoded(source.model_copy(update=state_fields), deadline - clock())
            model = replace(model, arrays=state.params)
        if self._job_uid() == job_uid:  # otherwise the client has begun another job
            self.last = model
        return replace(model, initial=initial.params) if initial else model

    async def _after_steps(
        self, model: LoadedModel, source: ModelOrigin, deadline: float, form: ModelForm
    ) -> LoadedModel:
        """Return the wanted model if rounded steps lead there in fewer bytes than its file, or else an older."""
        try:
            steps = await self._steps_from(model, source, deadline)
            for step in steps:
                needs_digest = form.is_signed and not model.halves
                model = await asyncio.to_thread(after_step, model, step, needs_digest=needs_digest)
                if self.last is not None and self.last.digest == step.header.base:
                    self.last = model  # frees the memory of the one before
        except ValueError as error:
            _log.warning("downloading the whole model of round %s, since a step does not fit: %s", source.round, error)
        except TransferError as error:
            if error.retryable and error.code != ErrorCode.NOT_FOUND:
                raise
        return model

    async def _steps_from(self, model: LoadedModel, source: ModelOrigin, deadline: float) -> list[DownloadedStep]:
        """Fetch the steps from a model to a later one of its job; none if they are not worth it, or lead elsewhere."""
        grids = Grids.read(model.metadata, model.params)
        is_of_this_job = source.digest is not None and source.token is None
        if grids is None or not is_of_this_job or model.round is None or source.round is None:
            return []
        model_bits = 16 if model.halves else 32
        if (source.round - model.round) * grids.bits >= model_bits:
            return []
        models_url = source.model_url.rpartition("/")[0]
        steps: list[DownloadedStep] = []
        number = source.round
        digest = source.digest
        while number > model.round:
            url = f"{models_url}/{number}/step"
            step = self._steps.get(digest) or read_step(await self._file(source, url, deadline), number)
            if step.header.digest != digest or step.header.base_round >= number:
                raise ValueError(f"that of round {number} is of another model")
            self._steps[digest] = step
            steps.insert(0, step)
            number = step.header.base_round
            digest = step.header.base
        self._steps.clear()
        return steps if digest == model.digest else []

    async def _halves(self, source: ModelOrigin, deadline: float) -> Halves:
        """Return the tensors that other parties get in 16 bits."""
        try:
            data = await self._file(source, f"{source.model_url}/halves", deadline)
            return TypeAdapter(dict[str, Literal["BF16", "F16"]]).validate_json(bytes(data))
        except ValueError:
            raise TransferError(f"{source.model_url}/halves has no types of tensors", retryable=False) from None

    async def _file(self, source: ModelOrigin, url: str, deadline: float) -> memoryview:
        """Return a file that belongs to a model, and is verified by its use."""
        origin = source.model_copy(update={"model_url": url, "digest": None})
        seconds = deadline - asyncio.get_running_loop().time()
        return (await self._download(origin, seconds, ModelForm(is_for_trainer=False))).data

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
        is_unverified = form.is_signed and not form.needs_digest and not model.halves
        if is_unverified and await asyncio.to_thread(digest_of, download.data) != source.digest:
            raise TransferError(f"{source.model_url} has not the digest {source.digest}", retryable=False)
        return replace(model, halves_key=key_of(model.halves) if model.halves else download.halves_key)
