"""Copy a trainer to another rank, without its data, and without calling its constructor again.

A rank needs only ``forward``, ``loss``, ``metrics`` and ``count``. Data sets, loaders, optimizers and attributes that
cannot be pickled become `Absent`, which raises a clear error if the user's code touches it.
"""

import io
import pickle
from dataclasses import replace
from typing import Any, NoReturn

import torch
from typing_extensions import override

from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import TrainerError, one_line

_NOT_COPIED = (Dataset, Split, torch.utils.data.Dataset, torch.utils.data.DataLoader, torch.optim.Optimizer)


class Absent:
    """Stands for something that stays in the client's process. Every use raises `TrainerError`."""

    def __init__(self, what: str) -> None:
        self._what = what

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        raise TrainerError(f"{self._what}, so forward, loss and metrics cannot use it on several GPUs")

    __getattr__ = __call__ = __getitem__ = __iter__ = __len__ = __bool__ = _refuse


def packed(trainer: Any) -> bytes:
    """Pickle a trainer. Its module's tensors have no values: DistributedDataParallel sends those.

    Raises:
        TrainerError: Its class or its module cannot be pickled.
    """
    internal = trainer.BOOKKEEPING - {"device", "model"}
    values = {name: value for name, value in vars(trainer).items() if name not in internal}
    data = Absent("context.data stays in the client's process")
    values["context"] = replace(trainer.context, data=data, column_order=None, shared_data=None)
    for name in sorted(values.keys() - {"model"}):
        try:
            _dumped(trainer, values[name])  # only to see whether it can be pickled
        except Exception as error:  # noqa: BLE001 - objects refuse pickling with errors of many types
            values[name] = Absent(f"self.{name} cannot be pickled ({one_line(error)})")
    try:
        return pickle.dumps((type(trainer), _dumped(trainer, values)))
    except Exception as error:
        remedy = "define its classes and functions at the top of a module, or set gpus: 1"
        raise TrainerError(f"the module cannot be copied to another GPU ({one_line(error)}); {remedy}") from error


def unpacked(data: bytes, device: Any) -> Any:
    """Undo `packed` on a device."""
    kind, values = pickle.loads(data)  # noqa: S301 - from the parent process
    trainer = object.__new__(kind)
    vars(trainer).update(_ReplicaUnpickler(io.BytesIO(values), trainer, device).load())
    for layer in trainer.model.modules():
        if isinstance(layer, torch.nn.RNNBase):
            layer.flatten_parameters()  # cuDNN wants them in one block
    return trainer


def _dumped(trainer: Any, value: Any) -> bytes:
    stream = io.BytesIO()
    _ReplicaPickler(stream, trainer).dump(value)
    return stream.getvalue()


class _ReplicaPickler(pickle.Pickler):
    """Writes a tagged tuple for each object that `_ReplicaUnpickler` has to replace, or create on its own device."""

    def __init__(self, stream: io.BytesIO, trainer: Any) -> None:
        super().__init__(stream, pickle.HIGHEST_PROTOCOL)
        self._trainer = trainer
        self._module_tensor_ids = {id(item) for item in (*trainer.model.parameters(), *trainer.model.buffers())}
        self._seen: dict[int, Any] = {}
        """Keeps the tensors alive, so that no two of them have one id."""

    @override
    def persistent_id(self, obj: Any) -> tuple[Any, ...] | None:
        if obj is self._trainer:
            return ("trainer",)
        if isinstance(obj, torch.device) and obj.type == self._trainer.device.type:
            return ("device",)
        if isinstance(obj, Absent):
            return "absent", vars(obj)["_what"]
        if isinstance(obj, _NOT_COPIED):
            return "absent", f"the {type(obj).__name__} stays in the client's process"
        if isinstance(obj, torch.Tensor) and (id(obj) in self._module_tensor_ids or obj.is_cuda):
            return self._tensor(obj)
        return None

    def _tensor(self, item: Any) -> tuple[Any, ...]:
        if type(item) not in (torch.Tensor, torch.nn.Parameter) or item.layout != torch.strided or item.is_quantized:
            raise pickle.PicklingError("it has a quantised or sparse tensor, or one of a subclass")
        if id(item) in self._seen:
            return "again", id(item)
        self._seen[id(item)] = item
        values = None if id(item) in self._module_tensor_ids else item.detach().cpu()
        strides = torch.empty_like(item, device="meta").stride()  # the same order of axes, without gaps or overlaps
        form = tuple(item.shape), strides, item.dtype
        return "tensor", id(item), form, values, item.requires_grad, isinstance(item, torch.nn.Parameter)


class _ReplicaUnpickler(pickle.Unpickler):
    def __init__(self, stream: io.BytesIO, trainer: Any, device: Any) -> None:
        super().__init__(stream)
        self._trainer = trainer
        self._device = device
        self._tensors: dict[int, Any] = {}

    @override
    def persistent_load(self, pid: Any) -> Any:
        match pid:
            case ("absent", what):
                return Absent(what)
            case ("again", key):
                return self._tensors[key]
            case ("tensor", key, (shape, strides, dtype), values, requires_grad, is_parameter):
                item = torch.empty_strided(shape, strides, dtype=dtype, device=self._device)
                if values is not None:
                    item.copy_(values)
                self._tensors[key] = torch.nn.Parameter(item, requires_grad) if is_parameter else item
                return self._tensors[key]
            case ("trainer",):
                return self._trainer
            case _:
                return self._device
