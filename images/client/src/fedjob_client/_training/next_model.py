"""Apply a rounded step to the model that a client holds, and so get the aggregator's next checkpoint bit for bit."""

from collections.abc import Iterator
from dataclasses import dataclass, replace

import numpy as np

from fedjob_client._remote.pieces import fetched_block, pieces
from fedjob_client._remote.shared_memory import Room, fetched, room_for, store
from fedjob_client._training.model_files import LoadedModel, checkpoint_schema
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.array_types import AnyArray
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.halves import halve
from fedjob_protocol._numerics.rounded_step import (
    STEP_KEY,
    StepBlock,
    StepHeader,
    StepReader,
    block_sizes,
    halves_in,
    step_schema,
    stepped,
)
from fedjob_protocol._numerics.tensors import (
    Digest,
    DType,
    TensorSchema,
    TensorSpec,
    header_bytes,
    header_end,
    parse_header,
)
from fedjob_protocol._tables.preparation import preparation_of


@dataclass(frozen=True, slots=True, kw_only=True)
class DownloadedStep:
    """The file of the step that ends in a round."""

    round: int
    header: StepHeader
    schema: TensorSchema
    tensors: dict[str, AnyArray]


def read_step(data: memoryview, round_number: int) -> DownloadedStep:
    """Return the step in a file. Raises `ValueError`."""
    try:
        header = parse_header(data[: header_end(data, len(data))], len(data), narrow=[DType.I8])
    except Refusal as refusal:
        raise ValueError(refusal.detail) from None
    body = data[header.data_begin :]
    tensors = {at.spec.name: np.frombuffer(body[at.begin : at.end], at.spec.dtype.numpy) for at in header.placements}
    ends = StepHeader.model_validate_json(header.metadata.get(STEP_KEY, ""))
    return DownloadedStep(round=round_number, header=ends, schema=header.schema, tensors=tensors)


def after_step(model: LoadedModel, step: DownloadedStep, *, needs_digest: bool) -> LoadedModel:
    """Return the next model, in the form of this one. With ``needs_digest``, no checksum stands in for its SHA-256.

    Raises:
        ValueError: The result is not the checkpoint that the step names.
    """
    header = step.header
    schema = checkpoint_schema(model)
    grids = Grids.read(header.metadata, model.params)
    if grids is None or step.schema != step_schema(schema, grids.units, grids.bits):
        raise ValueError("it has other tensors than the model")
    halves = halves_in(schema, header.halves)
    reader = StepReader(step.tensors, grids.bits)

    def next_values(spec: TensorSpec) -> Iterator[AnyArray]:
        if spec.name not in grids.units:
            yield from pieces(step.tensors[spec.name])
            return
        half = DType(halves[spec.name]) if spec.name in halves else None
        base = model.params[spec.name].reshape(-1)
        for count in block_sizes(spec):
            block = reader.take(count)
            block = StepBlock(units=fetched(block.units), levels=fetched_block(block.levels))
            yield stepped(fetched(base[:count]), block, grids.bits, half)
            base = base[count:]

    expected = header.digest if needs_digest or header.checksum is None else header.checksum
    digest = Digest("sha256" if expected == header.digest else "xxh3-128")
    digest.update(header_bytes(schema, header.metadata))
    room = Room(room_for(sum(array.nbytes for array in model.params.values()), len(model.params)))
    params = {name: room.empty(array.shape, array.dtype) for name, array in model.params.items()}
    for place in schema.placements:
        array = params[place.spec.name]
        unfilled = array.reshape(-1)
        for values in next_values(place.spec):
            digest.update(values.view(np.uint8).data)
            held = values
            if values.dtype != array.dtype:
                held = np.empty(values.size, array.dtype)
                halve(values, held)
            store(unfilled[: values.size], held)
            unfilled = unfilled[values.size :]
        array.flags.writeable = False
    if digest.digest() != expected:
        raise ValueError(f"it leads to {digest.digest()}, not to {expected}")
    return replace(
        model,
        digest=header.digest,
        round=step.round,
        params=params,
        preparation=preparation_of(header.metadata),
        metadata=header.metadata,
        arrays=None,
        view=None,
    )
