"""Convert the state of an algorithm to the contents of a checkpoint, and back.

The aggregator calls `stored` when it commits a round. It and the sites call `restored` when the next round starts. The
state's *notes*, its named texts, are in the metadata of the model's file. Its arrays are a separate file, which sites
download only if the algorithm runs there.

An algorithm may also keep *memory* at each client. A client cannot know whether its answer has counted, and Scaffold
would drift if a late answer changed its memory. So the array `COUNTED` names the round of each client's valid memory.
"""

from collections.abc import Mapping
from typing import Final

from fedjob_protocol._numerics.tensors import MAX_HEADER_BYTES, MAX_TENSORS, TensorSchema, header_bytes
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import ROUND_KEY
from fedjob_protocol.algorithms import AlgorithmError, State, Totals, Traits

SHARED_KEY: Final = "fedjob.shared"
"""The key of the metadata that is set if sites need the file with the arrays."""
NOTE_PREFIX: Final = "fedjob.note."
MAX_NOTE_BYTES: Final = 256 << 10
COUNTED: Final = "fedjob.counted"
"""With ``keeps_memory``, an array by client: the last round in which its answer counted, or 0. A client takes its
memory from that round, so an answer that came too late leaves no trace."""


def restored(
    traits: Traits,
    number: int,
    model: Tensors,
    arrays: Tensors,
    metadata: Mapping[str, str],
    preparation: Preparation | None,
) -> tuple[State, dict[int, int]]:
    """Return the state that round ``number`` starts from, and the last counted round of each client."""
    if traits.keeps_memory and int(metadata.get(ROUND_KEY, 0)) != number - 1:
        # The checkpoint is not the previous round's: the job has gone back to its best model. Clients do not have
        # their memory of that time, so the algorithm starts again with only the model.
        return State(round=number, model=model, preparation=preparation), {}
    notes = {key.removeprefix(NOTE_PREFIX): text for key, text in metadata.items() if key.startswith(NOTE_PREFIX)}
    counted = {}
    if traits.keeps_memory and COUNTED in arrays:
        counted = dict(enumerate(arrays[COUNTED].astype(int).tolist()))
        other_specs = [spec for spec in arrays.schema.tensors if spec.name != COUNTED]
        arrays = Tensors(TensorSchema.of(other_specs), arrays.read)
    return State(round=number, model=model, arrays=arrays, notes=notes, preparation=preparation), counted


def stored(traits: Traits, state: State, counted: Mapping[int, int], totals: Totals) -> tuple[Tensors, dict[str, str]]:
    """Return the arrays and the metadata of the state after a round."""
    arrays = Tensors.of(state.arrays)
    if traits.keeps_memory:
        arrays = arrays.plus({COUNTED: _counted_rounds(counted, totals, state.round)})
    metadata = _notes_as_metadata(state.notes)
    if len(arrays) > MAX_TENSORS or len(header_bytes(arrays.schema, {ROUND_KEY: str(state.round)})) > MAX_HEADER_BYTES:
        raise AlgorithmError(f"update: a checkpoint cannot hold the names of {len(arrays)} arrays; stack them")
    if arrays and traits.has_site_code:
        metadata[SHARED_KEY] = "1"
    return arrays, metadata


def _counted_rounds(earlier: Mapping[int, int], totals: Totals, round_number: int) -> list[int]:
    """Return, by client index, the last round in which its answer has counted."""
    rounds = dict(earlier)
    for client, weight in totals.weights.items():
        if weight:
            rounds[client] = round_number
    highest_index = max(rounds, default=0)
    return [rounds.get(client, 0) for client in range(highest_index + 1)]


def _notes_as_metadata(notes: Mapping[str, str]) -> dict[str, str]:
    texts: list[object] = [*notes, *notes.values()]
    are_strings = all(isinstance(text, str) for text in texts)
    if not are_strings or sum(len(str(text).encode()) for text in texts) > MAX_NOTE_BYTES:
        raise AlgorithmError(f"update: notes must be strings of {MAX_NOTE_BYTES} bytes at most; put numbers in arrays")
    return {NOTE_PREFIX + name: text for name, text in notes.items()}
