"""Load a list of tensors that ``torch.save`` has written, without running any code that the file names.

Release 0.6.0 wrote PyTorch's former format, a plain pickle. From 2.16 on, ``weights_only`` refuses that.
"""

import pickle
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import torch
from typing_extensions import override

_TENSOR_PARTS: Final = frozenset(
    {
        ("collections", "OrderedDict"),
        ("torch._utils", "_rebuild_tensor_v2"),
        ("torch._utils", "_rebuild_tensor_v3"),
    }
)


class _TensorUnpickler(pickle.Unpickler):
    @override
    def find_class(self, module: str, name: str) -> Any:
        if (module, name) == ("torch.storage", "UntypedStorage"):  # of newer types, such as float8
            return SimpleNamespace(dtype=torch.uint8)  # PyTorch asks it for a type, which the class lacks
        is_type = module == "torch" and isinstance(vars(torch).get(name), torch.dtype)
        if not is_type and (module, name) not in _TENSOR_PARTS:
            raise pickle.UnpicklingError(f"{module}.{name} is no part of a tensor")
        return super().find_class(module, name)


def load_tensors(file: Path) -> list[Any]:
    """Return the tensors of a file, on the CPU. Raises whatever PyTorch does."""
    with file.open("rb") as stream:
        is_pickle = stream.read(1) == pickle.PROTO
    options: dict[str, Any] = {"weights_only": not is_pickle}
    if is_pickle:
        options["pickle_module"] = SimpleNamespace(
            __name__=__name__, Unpickler=_TensorUnpickler, load=lambda source, **_: _TensorUnpickler(source).load()
        )
    tensors: list[Any] = torch.load(file, map_location="cpu", **options)
    return tensors
