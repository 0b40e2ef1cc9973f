"""Sketch the frozen base of a module, so that clients can compare theirs across devices and types.

When only a part of a model is trained, each client loads the base by itself. Averaging makes no sense if the bases
differ, but a checksum would also differ between float32 and bfloat16. A *sketch* is a short vector of sums of the
weights with random signs: nearly equal weights give nearly equal sketches.

An `Entry` gives the `Fate` of one tensor: ``CONSTANT`` if it is frozen, ``LOCAL`` if it stays at its client.
"""

from collections.abc import Iterator, Sequence
from functools import cache
from hashlib import shake_128
from math import log, sqrt
from typing import Any, Final

import numpy as np
import torch

from fedjob_client._shards import gathered, is_dtensor, shard_of
from fedjob_client.torch._tensor_roles import Entry, Fate
from fedjob_client.torch._tensors import is_dense
from fedjob_protocol._records.model_signature import SKETCH_SIZE, FrozenSketch, hashed

BLOCK: Final = 1 << 18
"""Values that are converted at a time."""
READABLE: Final = (torch.float64, torch.float32, torch.float16, torch.bfloat16)


def base_parameters(model: Any, entries: Sequence[Entry]) -> Iterator[tuple[str, Any]]:
    """Yield the frozen weights of layers that stay out of the job's model.

    Buffers and other vectors, such as a site's means or class weights, may rightly differ between sites.
    """
    constant = {entry.key for entry in entries if entry.fate is Fate.CONSTANT and not entry.is_buffer}
    if not constant:
        return
    for key, value in model.named_parameters():
        if key in constant and is_of_layer(model, key, value):
            yield key, value


def is_of_layer(model: Any, key: str, value: Any) -> bool:
    """Return whether a parameter is a layer's weight or bias, and so holds no figure of a site's own."""
    return _is_matrix(value) or _belongs_to_layer(model, key)


def is_readable(value: Any) -> bool:
    """Return whether a parameter holds plain real numbers, and is neither quantised nor offloaded."""
    is_usual = type(shard_of(value)) is torch.Tensor if is_dtensor(value) else type(value) is torch.nn.Parameter
    return is_usual and value.dtype in READABLE and is_dense(value)


def sketch_of(model: Any, entries: Sequence[Entry]) -> FrozenSketch | None:
    """Return a count sketch (Charikar et al., ICALP 2002) of the base; ``None`` if there is none."""
    parameters = [value for _, value in base_parameters(model, entries)]
    readable = [value for value in parameters if is_readable(value)]
    if not readable:
        return None
    types = {value.dtype for value in readable}
    sums = np.sum([_sums(gathered(value).detach(), position) for position, value in enumerate(readable)], axis=0)
    return FrozenSketch(
        layout=hashed(repr([tuple(value.shape) for value in readable]), 16),
        tensors=len(readable),
        types="+".join(sorted(str(kind).removeprefix("torch.") for kind in types)),
        epsilon=max(torch.finfo(kind).eps for kind in types),
        is_partial=len(readable) < len(parameters),
        sums=tuple(round(float(value), 5) for value in sums),
    )


def has_personal_output(model: Any, entries: Sequence[Entry]) -> bool:
    """Return whether the last layer stays at the client, which may then have classes of its own."""
    matrices = [key for key, value in model.named_parameters() if value.ndim > 1]
    if not matrices:
        return False
    return any(entry.fate is Fate.LOCAL and entry.key == matrices[-1] for entry in entries)


def _is_matrix(value: Any) -> bool:
    return len([size for size in value.shape if size > 1]) > 1


def _belongs_to_layer(model: Any, key: str) -> bool:
    """Return whether a vector is the weight or bias of a layer, as opposed to a site's own data in a parameter."""
    path, _, name = key.rpartition(".")
    layer = model.get_submodule(path)
    kind = type(layer)
    is_known = kind.__module__.startswith(("torch.nn.", "transformers.", "timm."))
    is_library_layer = is_known and "Loss" not in kind.__name__
    if is_library_layer and name in ("weight", "bias"):
        return True
    return name == "bias" and any(map(_is_matrix, layer.parameters(recurse=False)))


def _sums(value: Any, position: int) -> Any:
    """Return the sketch of one tensor ``w``: that of ``w / |w|``, plus a fixed unit vector times ``log |w|``.

    So all tensors count alike, whatever their size, and a scaled copy still differs.
    """
    sums = np.zeros(SKETCH_SIZE)
    squares = 0.0
    flat = value.reshape(-1)
    signs = _block_signs().to(value.device)
    for start in range(0, len(flat), BLOCK):
        # A matrix product would be faster, but its precision is a setting of the trainer.
        block = flat[start : start + BLOCK].float().nan_to_num(nan=0.0, posinf=0.0, neginf=0.0)
        padding = -len(block) % SKETCH_SIZE  # up to the next multiple
        block = torch.nn.functional.pad(block, (0, padding))
        squares += float(block.square().sum())
        part = (block * signs[: len(block)]).view(-1, SKETCH_SIZE).sum(0).cpu().numpy()
        sums += part * _signs(f"{position}/{start}", SKETCH_SIZE)
    if not 0 < squares < np.inf:
        return np.zeros(SKETCH_SIZE)
    return sums / sqrt(squares) + _signs(str(position), SKETCH_SIZE) * log(squares) / (2 * sqrt(SKETCH_SIZE))


@cache
def _block_signs() -> Any:
    return torch.from_numpy(_signs("block", BLOCK))


def _signs(label: str, count: int) -> Any:
    """Return values of 1 and -1 from a hash of the label, so that they are the same in every version of NumPy."""
    bits = np.unpackbits(np.frombuffer(shake_128(label.encode()).digest(count // 8), np.uint8))
    return bits.astype(np.float32) * 2 - 1
