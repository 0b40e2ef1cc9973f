"""Refuse an adapter that a training loop adds, as ``SFTTrainer(peft_config=...)`` does, before the loop trains it.

The job's model has the tensors of ``make_model``, so such an adapter would be lost. A loop may merge its adapter into
the module in the end. If the user's source can do that, only the check of the tensors after the training applies.
"""

import re
from contextlib import AbstractContextManager
from typing import Any, Final

from torch.nn.modules.module import register_module_module_registration_hook

from fedjob_client.errors import TrainerError
from fedjob_client.torch._placement import _source_of

_REMOVES_ADAPTER: Final = re.compile(r"unload|merge_adapter|delete_adapter")


def refusing_adapters(trainer: Any) -> AbstractContextManager[Any]:
    """Within the block, raise `TrainerError` when PEFT puts a new layer into a `TorchTrainer`'s module."""

    def check(parent: Any, name: str, layer: Any) -> None:
        if not type(layer).__module__.startswith("peft.tuners"):
            return
        layers = set(trainer.model.modules())
        if parent not in layers or layer in layers:
            return
        source = _source_of(trainer.__class__)
        if source is not None and not _REMOVES_ADAPTER.search(source):
            raise TrainerError(
                f"fit adds an adapter to the layer {name}, as peft_config does, but the job's model has only the "
                "tensors of make_model; return peft.get_peft_model(model, peft_config) from make_model, set shared = "
                '"trainable" in the class, and give the loop no peft_config'
            )

    handle: AbstractContextManager[Any] = register_module_module_registration_hook(check)
    return handle
