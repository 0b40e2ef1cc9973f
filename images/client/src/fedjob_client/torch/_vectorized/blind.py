"""Call a trainer's ``make_loader`` before the round's model is known, and notice if it looks at the weights."""

from collections.abc import Callable
from typing import Any, Final, NoReturn

import torch

from fedjob_client._vectorized import NotAheadError
from fedjob_client.data.dataset import Dataset
from fedjob_client.torch.trainer import MODULE_BOOKKEEPING, TorchTrainer

_PLAIN: Final = frozenset({type(None), bool, int, float, str, bytes, torch.dtype, torch.device})
_REGISTRIES: Final = ("_parameters", "_buffers")


class _Trap:
    """Stands in for the tensors of each layer."""

    is_sprung = False

    def _spring(self, *_: Any) -> NoReturn:
        self.is_sprung = True  # the loader may catch the error
        raise NotAheadError

    __getattr__ = __contains__ = __getitem__ = __setitem__ = __delitem__ = __iter__ = __len__ = _spring


def without_weights(trainer: Any, make_loader: Callable[[], Any]) -> Any:
    """Return the result of a call; raise `NotAheadError` if it has used the module's tensors, or could do so unseen."""
    _check_plain(vars(trainer), TorchTrainer.BOOKKEEPING)
    layers, trap = [vars(layer) for layer in trainer.model.modules()], _Trap()
    for layer in layers:
        _check_plain(layer, MODULE_BOOKKEEPING)
    hidden = [(layer, name, layer[name]) for layer in layers for name in _REGISTRIES]
    for layer, name, _ in hidden:
        layer[name] = trap
    try:
        loader = make_loader()
    finally:
        for layer, name, tensors in hidden:
            layer[name] = tensors
    if trap.is_sprung:
        raise NotAheadError
    return loader


def _check_plain(attributes: dict[str, Any], ours: frozenset[str]) -> None:
    """Refuse objects, each of which might hold a weight."""
    for name in attributes.keys() - ours:
        value = attributes[name]
        if not (_PLAIN.issuperset(map(type, value if type(value) is tuple else (value,))) or type(value) is Dataset):
            raise NotAheadError
