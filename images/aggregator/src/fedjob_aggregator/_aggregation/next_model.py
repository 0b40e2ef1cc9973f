"""Read an algorithm's state from a checkpoint, and turn its next state into the data of the next one.

`step_from` prepares an attempt at a round, and `files_of` feeds its commit. Tensors are read and written block by
block, so a large model is never in memory as a whole. Round 0 has no algorithm: its checkpoint is the uploaded model.
An algorithm's arrays, such as its momentum, are in a second file.
"""

from collections.abc import Iterator, Mapping
from typing import Final

import numpy as np

from fedjob_aggregator._aggregation.elements import VerifiedUpload
from fedjob_aggregator._storage.checkpoints import CheckpointStore, NewState
from fedjob_aggregator._storage.disk import read_blocks
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.tensors import Array
from fedjob_protocol._steps.checkpoint import restored
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol._steps.step import NextCheckpoint, RoundStep
from fedjob_protocol._storage.job_folder import file_header
from fedjob_protocol._tables.preparation import preparation_of
from fedjob_protocol.aggregator_api import STATE_BYTES_KEY, CheckpointInfo, checkpoint_name, state_name
from fedjob_protocol.algorithms import Algorithm

WHOLE_FILE_BYTES: Final = 256 << 10
"""A file up to this size is read at once, instead of being opened for each block."""


def step_from(store: CheckpointStore, algorithm: Algorithm, number: int, base: CheckpointInfo) -> RoundStep:
    """Return the step of a round. Of large files, only the headers are read now.

    Raises:
        OSError: A file cannot be read.
        AlgorithmError: The algorithm cannot ask its question.
    """
    model, metadata = tensors_in(store, checkpoint_name(base.round), base.bytes)
    arrays = Tensors.of({})
    has_arrays = STATE_BYTES_KEY in metadata
    if has_arrays:
        arrays, _ = tensors_in(store, state_name(base.round), int(metadata[STATE_BYTES_KEY]))
    state, last_round_by_client = restored(algorithm.traits, number, model, arrays, metadata, preparation_of(metadata))
    grids = Grids.read(metadata, model)
    return RoundStep(
        algorithm, state.replace(statistics=store.statistics()), last_round_by_client, grids, store.halves()
    )


def tensors_in(store: CheckpointStore, name: str, size: int) -> tuple[Tensors, Mapping[str, str]]:
    """Return the tensors of a file, which are read on demand if it is large, and its metadata."""
    with store.open(name) as file:
        header = file_header(file, size)
        content = next(read_blocks(file, 0, size, size)) if size <= WHOLE_FILE_BYTES else None
    assert header.is_canonical  # the store has written it
    placements = header.schema.places

    def read(tensor: str, begin: int, count: int) -> Array:
        dtype = placements[tensor].spec.dtype
        first = header.data_begin + placements[tensor].begin + dtype.bytes * begin
        if content is not None:
            return np.frombuffer(content, dtype.numpy, count, first).copy()  # a strategy may change its block
        length = dtype.bytes * count
        with store.open(name) as file:
            (block,) = read_blocks(file, first, first + length, length)
        return np.frombuffer(block, dtype=dtype.numpy)

    return Tensors(header.schema, read, apart=()), header.metadata


def data_of(tensors: Tensors) -> Iterator[memoryview]:
    """Yield the data of tensors that have their final type, in the order of `TensorSchema.placements`."""
    for block in tensors.all_blocks():
        yield block.view(np.uint8).data


def files_of(checkpoint: NextCheckpoint) -> tuple[Iterator[memoryview], NewState | None]:
    """Return the data of the next model, and the file of the algorithm's arrays if it has any."""
    arrays = checkpoint.arrays
    model_data = data_of(checkpoint.model)
    state_file = NewState(arrays.schema, data_of(arrays)) if arrays else None
    return model_data, state_file


def initial_data(upload: VerifiedUpload) -> Iterator[memoryview]:
    """Yield the data of an uploaded model in the order of `TensorSchema.placements`.

    Raises:
        OSError: The upload cannot be read again.
    """
    header = upload.header
    placements = {placement.spec.name: placement for placement in header.placements}
    for target in header.schema.placements:
        placement = placements[target.spec.name]
        if placement.begin < placement.end:
            yield from upload.staged.blocks(header.data_begin + placement.begin, header.data_begin + placement.end)
