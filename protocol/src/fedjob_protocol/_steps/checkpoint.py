"""The state of an algorithm in a checkpoint. Aggregator and sites read it in the same way.

Notes are in the checkpoint's metadata, arrays in the file of the strategy's state.
"""

from collections.abc import Mapping
from typing import Final

import numpy as np

from fedjob_protocol._numerics.tensors import MAX_HEADER_BYTES, MAX_TENSORS, TensorSchema, header_bytes
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import ROUND_KEY
from fedjob_protocol.algorithms import AlgorithmError, State, Totals, Traits

SHARED_KEY: Final = "fedjob.shared"
"""Set if sites need the file with the arrays."""
NOTE_PREFIX: Final = "fedjob.note."
MAX_NOTE_BYTES: Final = 256 << 10
COUNTED: Final = "fedjob.counted"
"""With ``keeps_memory``, an array by client: the last round in which its answer counted, or 0. A client takes its
memory from that round, so an answer that came too late leaves no trace."""
_RELEASED_KEYS: Final = {f"{NOTE_PREFIX}newton": "fedjob.newton"}


def restored(
    traits: Traits,
    number: int,
    model: Tensors,
    arrays: Tensors,
    metadata: Mapping[str, str],
    preparation: Preparation | None,
) -> tuple[State, dict[int, int]]:
    """Return the state that a round starts from, and `COUNTED`."""
    if traits.keeps_memory and int(metadata.get(ROUND_KEY, 0)) != number - 1:
        # The job has gone back to its best model. Clients no longer have their memory of that time.
        return State(round=number, model=model, preparation=preparation), {}
    metadata = {**metadata, **{key: metadata[old] for key, old in _RELEASED_KEYS.items() if old in metadata}}
    notes = {key.removeprefix(NOTE_PREFIX): text for key, text in metadata.items() if key.startswith(NOTE_PREFIX)}
    counted = {}
    if traits.keeps_memory and COUNTED in arrays:
        counted = dict(enumerate(arrays[COUNTED].astype(int).tolist()))
        arrays = Tensors(TensorSchema.of(spec for spec in arrays.schema.tensors if spec.name != COUNTED), arrays.read)
    return State(round=number, model=model, arrays=arrays, notes=notes, preparation=preparation), counted


def stored(traits: Traits, state: State, counted: Mapping[int, int], totals: Totals) -> tuple[Tensors, dict[str, str]]:
    """Return the arrays and the metadata of the state after a round."""
    arrays = state.arrays
    if traits.keeps_memory:
        counted = {**counted, **{client: state.round for client, weight in totals.weights.items() if weight}}
        arrays = {**arrays, COUNTED: np.array([counted.get(at, 0) for at in range(max(counted, default=0) + 1)])}
    texts: list[object] = [*state.notes, *state.notes.values()]
    if not all(isinstance(text, str) for text in texts) or sum(len(str(at).encode()) for at in texts) > MAX_NOTE_BYTES:
        raise AlgorithmError(f"update: notes must be strings of {MAX_NOTE_BYTES} bytes at most; put numbers in arrays")
    notes = {NOTE_PREFIX + name: text for name, text in state.notes.items()}
    metadata = {_RELEASED_KEYS.get(key, key): text for key, text in notes.items()}
    arrays = Tensors.of(arrays)
    if len(arrays) > MAX_TENSORS or len(header_bytes(arrays.schema, {ROUND_KEY: str(state.round)})) > MAX_HEADER_BYTES:
        raise AlgorithmError(f"update: a checkpoint cannot hold the names of {len(arrays)} arrays; stack them")
    return arrays, metadata | ({SHARED_KEY: "1"} if arrays and traits.has_site_code else {})
