"""Store the large tensors of a rank's kept states on its own node, so that they never pass through the client.

The state's pickle has a `Stored` reference for each. The tensors of one state are one file of ``torch.save``, named
``DIGEST.ROUND.pt`` by its content and the round that has written it. So ranks with equal tensors share a file, and
unchanged tensors are not written again. Stored pickles name this module and `Stored`. Do not move or rename them.
"""

import fcntl
from collections.abc import Collection, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
import torch
import xxhash

from fedjob_client._lifecycle.devices import Move
from fedjob_client._lifecycle.pickling import dumps, loads
from fedjob_client._lifecycle.state_files import REMEDY, write_error
from fedjob_client._reproducibility.library_seeds import _instances
from fedjob_client._shards import is_dtensor, shard_of
from fedjob_client.errors import TensorsLostError, _MisuseError, one_line
from fedjob_client.script._tensor_formats import load_tensors
from fedjob_protocol._storage.durable import replacing, sync_folder

SMALLEST_BYTES: Final = 4 << 10
"""A smaller tensor stays in the pickle, unless it is a shard."""
WORTHWHILE_BYTES: Final = 1 << 20
"""A state with less needs no file."""


class Stored(NamedTuple):
    """Stands for a tensor or an array in a pickle."""

    position: int
    device: str | None
    """``None`` for an array."""
    sharding: tuple[Any, ...] | None
    """For a ``DTensor``: its mesh, placements, shape and strides."""


class _Extract:
    """Takes the large tensors out of one state while it is pickled."""

    def __init__(self) -> None:
        self.tensors: list[Any] = []
        self._references: dict[int, tuple[Stored, Any]] = {}
        """By the identity of the object, which is kept alive for that."""

    def __call__(self, item: Any) -> Stored | None:
        """Return the reference that replaces an object, or ``None`` to pickle it."""
        if id(item) not in self._references:
            tensor = _storable(item)
            if tensor is None:
                return None
            device = None if isinstance(item, np.ndarray) else str(tensor.device)
            self._references[id(item)] = Stored(len(self.tensors), device, _sharding(item)), item
            self.tensors.append(tensor)
        reference, _ = self._references[id(item)]
        return reference

    @property
    def needs_file(self) -> bool:
        """True if the tensors are too large for a message, or are shards."""
        has_shards = any(reference.sharding for reference, _ in self._references.values())
        return has_shards or sum(tensor.nbytes for tensor in self.tensors) >= WORTHWHILE_BYTES


class _Insert:
    """Undoes `_Extract` while a state is unpickled."""

    def __init__(self, tensors: list[Any], move: Move) -> None:
        self._tensors = tensors
        self._move = move
        self._created: dict[int, Any] = {}
        self._meshes: dict[str, Any] = {}

    def __call__(self, reference: Stored) -> Any:
        """Return the object for a reference."""
        if reference.position not in self._created:
            self._created[reference.position] = self._create(reference)
        return self._created[reference.position]

    def _create(self, reference: Stored) -> Any:
        tensor = self._tensors[reference.position]
        self._tensors[reference.position] = None  # frees the host's copy of one that goes to a GPU
        if reference.device is None:
            return tensor.numpy()
        tensor = tensor.to(self._move.destination(reference.device))
        if reference.sharding is None:
            return tensor
        mesh, placements, shape, strides = reference.sharding
        kind = torch.distributed.tensor.DTensor
        self._meshes = self._meshes or {_mesh_name(item.device_mesh): item.device_mesh for item in _instances(kind)}
        if mesh not in self._meshes:
            raise _MisuseError(f"the script's state was sharded over another mesh; undo the change, or {REMEDY}")
        whole = kind.from_local(tensor, self._meshes[mesh], placements, shape=shape, stride=strides)
        return whole.to(tensor.device)  # `from_local` has moved an offloaded shard to the GPU


class TensorFiles:
    """The files in one node's folder, which its ranks share. The methods raise `ClientError`."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._round: int | None = None
        self._needed: Collection[str] = ()
        self._first: dict[str, list[Any]] = {}
        """The tensors from before the first training, which every start of the script creates anew."""

    def begin(self, round_number: int, needed: Collection[str]) -> None:
        """Begin a training whose ranks start from some digests, and delete the files that no step can need again.

        Those of this round stay, since the update of an earlier attempt may have counted.
        """
        self._round = round_number
        self._needed = needed
        for file in self._folder.glob("*.*.*"):
            digest, written_in, *_ = file.name.split(".")
            if digest not in needed and written_in != str(round_number):
                file.unlink(missing_ok=True)

    def dumps(self, state: dict[str, Any], *, is_stored: bool) -> tuple[str, bytes]:
        """Return the digest of a state's large tensors, which is empty without any, and the pickle of the rest."""
        extract = _Extract()
        pickled = dumps(state, extract)
        if not extract.needs_file:
            return "", dumps(state) if extract.tensors else pickled
        digest = _digest(extract.tensors)
        if is_stored:
            self._store(digest, extract.tensors)
        return digest, pickled

    def loads(self, digest: str, pickled: bytes, move: Move) -> Any:
        """Undo `dumps`."""
        return loads(pickled, move, _Insert(self._read(digest), move))

    def _store(self, digest: str, tensors: Sequence[Any]) -> None:
        """Store tensors durably, unless this or another rank has done so."""
        if self._round is None:
            self._first[digest] = [tensor.to("cpu", copy=True) for tensor in tensors]
            return
        if digest in self._needed and self._find(digest):
            return
        try:
            self._write(self._folder / f"{digest}.{self._round}.pt", tensors)
        except (OSError, RuntimeError) as error:  # the second is PyTorch's, when it closes a file that has failed
            cause = error.__context__ if isinstance(error.__context__, OSError) else error
            raise write_error(self._folder, getattr(cause, "strerror", None) or "a write has failed") from error

    def _read(self, digest: str) -> list[Any]:
        """Return the tensors with a digest, on the CPU."""
        if digest in self._first:
            return [tensor.clone() for tensor in self._first[digest]]
        file = self._find(digest)
        if file is None:
            raise TensorsLostError(f"a node lacks its part of the script's state; restore its volume, or {REMEDY}")
        try:
            tensors = load_tensors(file)
            found = _digest(tensors)
        except MemoryError:
            raise
        except Exception as error:
            problem = f"PyTorch {torch.__version__} cannot read a node's part of the script's state ({one_line(error)})"
            raise TensorsLostError(f"{problem}; resume once that is corrected, or {REMEDY}") from error
        if found != digest:
            raise TensorsLostError(f"a node's part of the script's state is damaged; restore its volume, or {REMEDY}")
        return tensors

    def _find(self, digest: str) -> Path | None:
        return next(self._folder.glob(f"{digest}.*.pt"), None)

    def _write(self, file: Path, tensors: Sequence[Any]) -> None:
        if not self._folder.exists():
            self._folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)  # a state may hold examples
            self._folder.mkdir(mode=0o700, exist_ok=True)
            sync_folder(self._folder.parent)
        lock = file.with_suffix(".lock")
        with lock.open("ab") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            if not file.exists():
                with replacing(file) as stream:
                    torch.save([_compact(tensor) for tensor in tensors], stream)
            lock.unlink(missing_ok=True)


def _storable(item: Any) -> Any:
    """Return the plain tensor with the values of an object, if a file should hold them."""
    if is_dtensor(item):
        return shard_of(item).detach() if type(shard_of(item)) is torch.Tensor else None
    if type(item) is np.ndarray and item.dtype in (np.float32, np.float64) and item.flags.carray:
        item = torch.from_numpy(item)
    if type(item) is not torch.Tensor or item.requires_grad or vars(item):  # a file would lose its attributes
        return None
    is_dense = item.layout == torch.strided and not (item.is_quantized or item.is_meta or item.is_nested)
    return item if is_dense and item.nbytes >= SMALLEST_BYTES else None


def _sharding(item: Any) -> tuple[Any, ...] | None:
    return (_mesh_name(item.device_mesh), item.placements, item.shape, item.stride()) if is_dtensor(item) else None


def _mesh_name(mesh: Any) -> str:
    return f"{mesh.mesh_dim_names} {mesh.mesh.tolist()}"


def _compact(tensor: Any) -> Any:
    """Copy a small view, since PyTorch stores all that it is a view of."""
    return tensor.clone() if tensor.untyped_storage().nbytes() > 2 * tensor.nbytes else tensor


def _digest(tensors: Sequence[Any]) -> str:
    digest = xxhash.xxh3_128()
    for tensor in tensors:
        digest.update(f"{tensor.dtype} {tuple(tensor.shape)}".encode())
        digest.update(tensor.cpu().resolve_conj().contiguous().view(-1).view(torch.uint8).numpy())
    return digest.hexdigest()
