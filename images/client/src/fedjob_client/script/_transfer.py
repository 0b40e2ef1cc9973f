"""Move tensors between the arrays of rank 0 and the shards of all ranks, a few megabytes at a time.

PyTorch's distributed checkpoints say which *part* of a tensor a rank holds. Rank 0 exchanges just that part with it, in
*blocks* of rows. So no rank needs room for a whole tensor, and each value of a sharded one travels once.

The blocks pass through a gloo group of their own. NCCL would end a rank that waits for a slower one.
"""

import logging
import math
import threading
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from datetime import timedelta
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

import torch
import torch.distributed as dist
import xxhash

from fedjob_client._remote.shared_memory import fetched, release, store
from fedjob_client._shards import is_dtensor, shard_of
from fedjob_client.errors import ScriptFaultError, _MisuseError
from fedjob_client.torch._tensors import _borrowed, fingerprint, is_plain
from fedjob_client.trainer import Array, Params

BLOCK_BYTES: Final = 4 << 20
BLOCKS_AHEAD: Final = 2
"""So many blocks travel while rank 0 works on an earlier one."""
PATIENCE: Final = timedelta(days=365)
"""The job's own deadlines end a rank that hangs."""
NOTE_SECONDS: Final = 30.0
_STILL_TRAINING: Final = (
    "rank %d ended its pass %.0f s ago, but another rank has not; if that one waits, let all ranks make the same calls "
    "of the model, also those that evaluate it"
)

_log = logging.getLogger(__name__)

Value = TypeVar("Value")
Index: TypeAlias = tuple[Any, ...]


class _Part(NamedTuple):
    """The values of a tensor that one rank holds."""

    offsets: tuple[int, ...]
    sizes: tuple[int, ...]


class _Block(NamedTuple):
    """Some rows of a part."""

    shape: tuple[int, ...]
    in_shard: Index
    in_whole: Index
    rows: Index
    """The whole rows that it is a part of."""

    def read(self, whole: Array) -> Array:
        """Return its values from an array that may be on disk."""
        view = whole[self.in_whole]
        if view.flags.c_contiguous:
            return fetched(view)
        values = view.copy()
        release(whole[self.rows])
        return values

    def write(self, whole: Array, values: Array) -> None:
        """Undo `read`."""
        view = whole[self.in_whole]
        store(view, values)
        if not view.flags.c_contiguous:
            release(whole[self.rows])


class Transfer:
    """Moves the job's ``tensors``. All ranks create it, and call each method together. They raise `TrainerError`."""

    def __init__(self, tensors: Mapping[str, Any]) -> None:
        self._group = dist.new_group(backend="gloo", timeout=PATIENCE)
        self._rank = dist.get_rank()
        self._forms = _forms(tensors)
        kinds = {name: (tuple(value.shape), value.dtype) for name, value in tensors.items()}
        if any(other != kinds for other in self._of_all(kinds)):
            raise _MisuseError(
                "the script's processes have different tensors, as under pipeline parallelism; give each the whole "
                "module, and divide it with fully_shard"
            )
        by_rank = self._of_all({name: _part_of(name, value) for name, value in tensors.items()})
        self._parts = {name: [parts[name] for parts in by_rank] for name in tensors}
        """For each tensor, the part of each rank."""

    def of_first(self, value: Value) -> Value:
        """Return the value that rank 0 has passed."""
        box = [value]
        dist.broadcast_object_list(box, 0, group=self._group)
        return box[0]

    def after_pass(self, value: Value) -> Value:
        """Wait until all ranks have ended their pass, and do as `of_first`. A long wait is logged with its cause."""
        note = threading.Timer(NOTE_SECONDS, _log.warning, (_STILL_TRAINING, self._rank, NOTE_SECONDS))
        note.daemon = True
        note.start()
        try:
            return self._of_all(value)[0]
        finally:
            note.cancel()

    def scatter(self, params: Params, find_tensors: Callable[[], Mapping[str, Any]]) -> None:
        """Load the arrays of rank 0 into the tensors, and prove that each rank then holds its part of them."""
        tensors = self._unchanged(find_tensors())
        names = self.of_first(list(params))
        sent = [xxhash.xxh3_128() for _ in range(dist.get_world_size())]
        for name in names:
            shard = shard_of(tensors[name]).detach()
            for rank, block in self._blocks(name, shard, is_once=False):
                if self._rank == 0:
                    values = _borrowed(block.read(params[name]), shard).to(shard.dtype).contiguous()
                    sent[rank].update(_bytes(values).numpy())
                    if rank:
                        dist.send(_bytes(values), rank, group=self._group)
                    else:
                        shard[block.in_shard].copy_(values)
                else:
                    shard[block.in_shard].copy_(self._receiving(block, shard, 0)())
        self._prove([digest.digest() for digest in sent], names, find_tensors())

    def gather(self, tensors: Mapping[str, Any]) -> Iterator[tuple[str, _Block, Any]]:
        """On rank 0, yield each block of some tensors with its values. The other ranks send theirs, and yield none."""
        arriving: deque[tuple[str, _Block, Callable[[], Any]]] = deque()
        for name, value in self._unchanged(tensors).items():
            shard = shard_of(value).detach()
            for rank, block in self._blocks(name, shard, is_once=True):
                if self._rank:
                    dist.send(_bytes(shard[block.in_shard]), 0, group=self._group)
                    continue
                await_values = self._receiving(block, shard, rank) if rank else shard[block.in_shard].cpu
                arriving.append((name, block, await_values))
                yield from _arrived(arriving, BLOCKS_AHEAD)
        yield from _arrived(arriving, 0)

    def check_replicas(self, tensors: Mapping[str, Any]) -> None:
        """Refuse trained tensors in which two ranks with the same part differ, since only one of them counts."""
        replicated = [name for name in tensors if len(set(self._parts[name])) < len(self._parts[name])]
        by_rank = self._of_all({name: fingerprint(tensors[name]).checksum for name in replicated})
        for name in replicated:
            parts = self._parts[name]
            if any(own[name] != by_rank[parts.index(part)][name] for own, part in zip(by_rank, parts, strict=True)):
                raise _MisuseError(
                    "the script's processes have different weights after a round, so the work of all but one would be "
                    "lost; let fully_shard or DistributedDataParallel cover all trained parameters",
                    f"they differ in {name}",
                )

    def _prove(self, expected: list[bytes], names: list[str], tensors: Mapping[str, Any]) -> None:
        """Compare what the module holds by now with the bytes that rank 0 has read for each rank."""
        held = xxhash.xxh3_128()
        for name in names:
            shard = shard_of(tensors[name]).detach()
            for block in _blocks_of(self._parts[name][self._rank], shard):
                held.update(_bytes(shard[block.in_shard]).numpy())
        found = self._of_all(held.digest())
        wrong = [rank for rank, digest in enumerate(found) if digest != expected[rank]]
        if wrong and self._rank == 0:
            raise ScriptFaultError(
                f"rank {wrong[0]} does not hold the global model after loading it; give each tensor of the model its "
                "own memory, and tie weights by assigning the parameter itself, before fully_shard"
            )

    def _blocks(self, name: str, shard: Any, *, is_once: bool) -> Iterator[tuple[int, _Block]]:
        """Yield the blocks that concern this rank, each after its holder. ``is_once`` skips those of replicas."""
        parts = self._parts[name]
        for rank, part in enumerate(parts):
            if self._rank in (0, rank) and not (is_once and parts.index(part) < rank):
                yield from ((rank, block) for block in _blocks_of(part, shard))

    def _receiving(self, block: _Block, like: Any, rank: int) -> Callable[[], Any]:
        """Begin to receive a block, and return a function that waits for its values."""
        values = torch.empty(block.shape, dtype=like.dtype, device="cpu")
        request: Any = dist.irecv(_bytes(values), rank, group=self._group)

        def await_values() -> Any:
            request.wait()
            return values

        return await_values

    def _of_all(self, value: Value) -> list[Value]:
        values = [value] * dist.get_world_size()
        dist.all_gather_object(values, value, group=self._group)
        return values

    def _unchanged(self, tensors: Mapping[str, Any]) -> Mapping[str, Any]:
        for name, form in _forms(tensors).items():
            if form != self._forms[name]:
                raise _MisuseError(f"the loop has changed the type, shape or sharding of {name}; do that before it")
        return tensors


def _arrived(arriving: deque[tuple[str, _Block, Callable[[], Any]]], left: int) -> Iterator[tuple[str, _Block, Any]]:
    while len(arriving) > left:
        name, block, await_values = arriving.popleft()
        yield name, block, await_values()


def _forms(tensors: Mapping[str, Any]) -> dict[str, tuple[Any, ...]]:
    return {
        name: (value.dtype, value.shape, shard_of(value).shape, getattr(value, "placements", None))
        for name, value in tensors.items()
    }


def _part_of(name: str, value: Any) -> _Part:
    if not is_plain(shard_of(value)):
        kind = type(shard_of(value)).__name__
        raise _MisuseError(f"{name} is a {kind}, whose values cannot be sent between the ranks; train plain tensors")
    if not is_dtensor(value):
        return _Part((0,) * value.ndim, tuple(value.shape))
    (chunk,) = value.__create_chunk_list__()
    return _Part(tuple(chunk.offsets), tuple(chunk.sizes))


def _blocks_of(part: _Part, like: Any) -> Iterator[_Block]:
    if not part.sizes:  # a scalar
        yield _Block((), (...,), (...,), (...,))
        return
    if not math.prod(part.sizes):
        return
    count, *others = part.sizes
    first, *starts = part.offsets
    columns = [slice(start, start + size) for start, size in zip(starts, others, strict=True)]
    step = max(BLOCK_BYTES // (like.element_size() * math.prod(others)), 1)
    for begin in range(0, count, step):
        end = min(begin + step, count)
        rows = slice(first + begin, first + end)
        yield _Block((end - begin, *others), (slice(begin, end),), (rows, *columns), (rows,))


def _bytes(values: Any) -> Any:
    """Return a tensor as bytes on the CPU; without a copy if it is there in one piece."""
    return values.cpu().contiguous().view(-1).view(torch.uint8)
