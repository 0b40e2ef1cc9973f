"""Make the model of ``initFrom`` the reference of TRL's trainers, such as DPO's.

TRL fixes its reference before the job's model arrives: it loads the base again, or disables the adapter. So each
process gets the initial model before its first step. This module imports no library at its start.
"""

import inspect
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import partial, wraps
from typing import Any, Final

from fedjob_client._shards import gathered, is_dtensor
from fedjob_client.errors import ScriptFaultError
from fedjob_client.randomness import _after_import
from fedjob_client.script._watch.samples import REFERENCE

TRAINERS: Final = {
    f"trl.trainer.{method.lower()}_trainer": f"{method}Trainer" for method in ("DPO", "KTO", "GRPO", "RLOO")
}
_GIVEN: Final = "_fedjob_given_reference"
"""An attribute of these trainers: their module, and the ``ref_model`` that the script has passed."""
_LOAD_IT: Final = "or remove initFrom, and load that model in the script"


@contextmanager
def noting_references() -> Iterator[None]:
    """Note the ``ref_model`` that a script passes to a trainer, since that of TRL looks the same afterwards."""
    with ExitStack() as stack:
        for module in TRAINERS:
            stack.enter_context(_after_import([module], partial(_note_reference, module)))
            if module in sys.modules:
                _note_reference(module)
        yield


def named_reference(trainer: Any) -> Any:
    """Return the ``ref_model`` that the script has passed to a trainer, or ``None``."""
    _, given = getattr(trainer, _GIVEN, (None, None))
    return given


def reference_of(trainer: Any) -> "Reference | None":
    """Return the reference that has to get the initial model, if a trainer has one and the script names none."""
    if not hasattr(trainer, "ref_model") or not getattr(trainer, "beta", 1) or named_reference(trainer) is not None:
        return None
    if hasattr(trainer, _GIVEN):
        return Reference(trainer)
    if trainer.ref_model is None:  # any other is watched like all copies of the model
        raise ScriptFaultError(f"the reference of this trainer cannot be set to initFrom; pass a ref_model, {_LOAD_IT}")
    return None


class Reference:
    """The initial values of the model's tensors, which the session finds in ``keep``."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self._model = trainer.model
        self.values: dict[str, Any]
        if trainer.ref_model is not None:
            self.values = trainer.accelerator.unwrap_model(trainer.ref_model).state_dict(keep_vars=True)
            _mark(self.values, is_reference=True)
        elif any(map(is_dtensor, self._model.parameters())):
            raise ScriptFaultError(f"a sharded adapter cannot be its own reference; pass a ref_model, {_LOAD_IT}")
        else:
            self.values = {
                name: value.detach().clone() for name, value in self._model.named_parameters() if value.requires_grad
            }
            module, _ = getattr(trainer, _GIVEN)
            vars(sys.modules[module])["use_adapter"] = lambda *_, **__: self._swapped_in()

    def take(self) -> None:
        """Copy the model's present values; raise `ScriptFaultError` if that is too late."""
        if getattr(self._trainer.args, "precompute_ref_log_probs", False):
            problem = "precompute_ref_log_probs has used the reference before the model of initFrom arrived"
            raise ScriptFaultError(f"{problem}; remove it, {_LOAD_IT}")
        state = type(self._model).state_dict(self._model)  # the script may have replaced the method
        for name, value in self.values.items():
            value.detach().copy_(state[name] if is_dtensor(value) else gathered(state[name]))

    @contextmanager
    def _swapped_in(self) -> Iterator[None]:
        """Give the adapter its initial values for a block, in place of disabling it."""
        parameters = {name: self._model.get_parameter(name) for name in self.values}
        trained = {name: parameter.data for name, parameter in parameters.items()}
        _swap(parameters, self.values, is_reference=True)
        try:
            yield
        finally:
            _swap(parameters, trained, is_reference=False)


def _swap(parameters: dict[str, Any], values: dict[str, Any], *, is_reference: bool) -> None:
    for name, parameter in parameters.items():
        parameter.data = values[name].to(parameter.device)
    _mark(parameters, is_reference=is_reference)
    sys.modules["torch"].clear_autocast_cache()  # it has rounded copies of the other values


def _mark(tensors: dict[str, Any], *, is_reference: bool) -> None:
    for value in tensors.values():
        setattr(value, REFERENCE, is_reference)


def _note_reference(module: str) -> None:
    kind = getattr(sys.modules[module], TRAINERS[module])
    create: Callable[..., None] = kind.__init__

    @wraps(create)
    def noting(trainer: Any, *arguments: Any, **named: Any) -> None:
        given = inspect.signature(create).bind_partial(trainer, *arguments, **named).arguments
        create(trainer, *arguments, **named)
        setattr(trainer, _GIVEN, (module, given.get("ref_model")))

    kind.__init__ = noting
