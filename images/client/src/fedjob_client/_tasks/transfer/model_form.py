"""The form in which a client wants a model: with tensors in 16 bits or not, and how it is verified."""

from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

import numpy as np

from fedjob_client._remote.pieces import fetched_blocks, mapped
from fedjob_client._remote.shared_memory import Room, fetched, room_for
from fedjob_client._training.model_files import LoadedModel, checkpoint_schema
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._numerics.halves import BLOCK_ELEMENTS, Halves, halve, key_of
from fedjob_protocol._numerics.tensors import HALVES_KEY, Digest, DType, header_bytes


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelForm:
    """By default, the checkpoint itself, verified by its digest."""

    halves: Halves = field(default_factory=dict)
    """The tensors that the trainer rounds to 16 bits anyway."""
    needs_digest: bool = True
    """False if the aggregator's checksum may stand in for the SHA-256, which takes twenty times as long."""
    is_signed: bool = False
    """True for a party of a secure sum. It signs what it has received, so that no other party gets another model."""
    is_for_trainer: bool = True
    """False for a file that only leads to a model. It would displace a model from the memory shared with a script."""
    keeps_last: bool = True
    """False if nothing needs the last model during the download."""
    initial: ModelOrigin | None = None
    """The model of round 0, if that has to come with it."""

    def fits(self, model: LoadedModel) -> bool:
        """Return whether a model can be used in this form."""
        return not model.halves or model.halves == self.halves

    def can_halve(self, model: LoadedModel) -> bool:
        """Return whether a model came in float32, although the aggregator would take its halves back."""
        return bool(self.halves) and not model.halves and model.halves_key == key_of(self.halves)


CHECKPOINT: Final = ModelForm()


def halved(model: LoadedModel, halves: Halves) -> LoadedModel:
    """Return a model as the aggregator would have sent it in 16 bits, in memory of its own."""
    data_bytes = sum(array.nbytes // 2 if name in halves else array.nbytes for name, array in model.params.items())
    room = Room(room_for(data_bytes, len(model.params)))
    params = {}
    for name, array in model.params.items():
        if name in halves:
            half = DType(halves[name])
            params[name] = mapped(partial(_rounded, half=half), (array,), half.numpy, room)
        else:
            params[name] = mapped(np.asarray, (array,), array.dtype, room)
        params[name].flags.writeable = False
    return replace(model, params=params, halves=halves)


def view_of(model: LoadedModel, halves: Halves) -> str:
    """Return a SHA-256 of a model with these tensors in 16 bits. It is the same whether it holds them so or not."""
    metadata = {key: text for key, text in model.metadata.items() if key != HALVES_KEY}
    digest = Digest()
    digest.update(header_bytes(checkpoint_schema(model), metadata | {HALVES_KEY: key_of(halves)}))
    for name, array in sorted(model.params.items()):
        values = array.reshape(-1)
        if name in model.halves or name not in halves:
            for block in fetched_blocks([values.view(np.uint8).data]):
                digest.update(block)
            continue
        for begin in range(0, values.size, BLOCK_ELEMENTS):
            rounded = _rounded(fetched(values[begin : begin + BLOCK_ELEMENTS]), DType(halves[name]))
            digest.update(rounded.view(np.uint8).data)
    return digest.digest()


def _rounded(values: AnyArray, half: DType) -> AnyArray:
    rounded = np.empty(values.size, half.numpy)
    halve(np.asarray(values, np.float32).reshape(-1), rounded)
    return rounded
