"""Let a host load pretrained weights once, although it creates a new trainer for each call.

The host's loader passes the trainer's factory through `BaseCache.wrap`. The constructor then runs as usual, but its
``make_model`` returns a copy of an earlier result, in which the frozen parameters share their memory.

- A user's class with ``shared = "trainable"`` may build another module for each client. So a client's first module is
  always its own, and it gets copies only of a *template* that had the same fingerprint.
- A workload's class may declare ``__has_common_model__``: its module depends only on the number of classes. Then
  only the first trainer loads it.

If a copy could behave differently from the original, the cache switches itself off and logs why.
"""

import copy
import logging
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial, wraps
from types import FunctionType
from typing import Any, Final, TypeAlias

import xxhash

from fedjob_client._adapter import adapted_class, adapter_of
from fedjob_client._lifecycle.attributes import Attributes, has_tensor_hooks
from fedjob_client._lifecycle.fingerprints import Snapshot, array_digest, is_array
from fedjob_client._lifecycle.generators import States, current_states, set_states
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._training.torch_lookup import (
    is_torch_subclass,
    torch_trainer_class,
)
from fedjob_client.errors import one_line
from fedjob_client.trainer import ClientContext, TrainerFactory

SAMPLES: Final = 61
"""The number of values of each frozen tensor that are compared before a copy. A training compares all of them."""

Owners: TypeAlias = tuple[object, object]
"""A trainer and its context. A module may refer to them, and its copy must refer to those of the new trainer."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Template:
    """Everything that one call of ``make_model`` has done."""

    values: dict[str, Any]
    """The module as ``model``, and further attributes that it has set, such as a tokenizer."""
    placeholders: Owners
    """The objects that replace the trainer and its context within `values`."""
    shared: list[Any]
    """The objects that belong to the process, and are not copied."""
    generators: States
    """The global random generators as the call has left them."""
    digest: bytes
    """A hash of the values, the base and the generators. Clients whose calls give the same one share a template."""
    frozen_digests: list[object]
    """A hash of each frozen parameter."""
    samples: list[object]
    """A hash of a few values of each frozen parameter, which is quick to check."""


class BaseCache:
    """Holds the result of one ``make_model``, so at most one base is in memory."""

    def __init__(self, profile: TrainerProfile) -> None:
        self._profile = profile
        self._digests: dict[int, bytes] = {}
        """The digest of the template that each client's own ``make_model`` has given."""
        self._template: _Template | None = None
        self._is_enabled = True
        self._common_models: dict[int | None, Any] = {}
        """At most one module that serves all clients, by its number of classes."""

    def clear(self) -> None:
        """Drop the base, which a failed call may have changed."""
        self._template = None
        self._common_models.clear()

    def wrap(self, factory: TrainerFactory) -> TrainerFactory:
        """Return a factory that uses the cache, if the class is one whose trainings leave the base unchanged."""
        if isinstance(factory, partial) and adapted_class(factory.func).__has_common_model__:
            return partial(self._construct_with_common_model, factory)
        if not _keeps_base_frozen(factory):
            return factory

        @wraps(factory, updated=())
        def construct(context: ClientContext) -> Any:
            return self._construct_from_template(factory, context)

        return construct

    def _construct_with_common_model(self, factory: Any, context: ClientContext) -> Any:
        if not self._is_enabled:
            return factory(context)
        # Construct it in two steps, so that the constructor finds our `make_model` on the instance.
        trainer = object.__new__(factory.func)
        vars(trainer)["make_model"] = partial(self._common_model, trainer)
        trainer.__init__(context, **factory.keywords)
        return trainer

    def _common_model(self, trainer: Any) -> Any:
        """Replace ``make_model`` for a class whose module is the same at all clients."""
        del vars(trainer)["make_model"]  # a later call, for the job's initial model, has another seed and must run
        num_classes = trainer.data.num_classes
        owners = (trainer, trainer.context)
        # Without adapters, each call begins by overwriting all parameters. Clones would only double the memory.
        has_frozen_base = trainer.shared != "all"

        def copy_of(model: Any) -> Any:
            copies = _copied({"model": model}, shared=[], owners=owners, new_owners=owners, clones=has_frozen_base)
            return copies["model"]

        if num_classes in self._common_models:
            return copy_of(self._common_models[num_classes])
        self._common_models.clear()  # first, to make room
        model = trainer.make_model().to(trainer.device)
        try:
            _check_copyable(self._snapshot({"model": model}, owners), model)
            self._common_models[num_classes] = copy_of(model)
        except Exception as error:  # noqa: BLE001 - objects refuse copying with errors of many types
            self._disable(one_line(error))
        return model

    def _construct_from_template(self, kind: Any, context: ClientContext) -> Any:
        if not self._is_enabled:
            return kind(context)
        has_template = self._has_template_for(context.index)
        if not has_template:
            self._template = None
        trainer = object.__new__(kind)
        vars(trainer)["make_model"] = partial(self._make_model, trainer)
        trainer.__init__(context)
        vars(trainer).pop("make_model", None)
        if not has_template and self._template is not None:  # the constructor has recorded one
            self._admit(trainer, self._template)
        return trainer

    def _has_template_for(self, client: int) -> bool:
        template = self._template
        if template is None or template.digest != self._digests.get(client):
            return False
        # An evaluation may have merged the adapters into the base.
        return _samples(template.values["model"]) == template.samples

    def _make_model(self, trainer: Any) -> Any:
        """Replace ``make_model`` for a user's class: copy the template, or call the real method and record one."""
        del vars(trainer)["make_model"]  # a second call, such as for a teacher, is the user's own
        template = self._template
        if template is not None:
            values = _copied(template.values, template.shared, template.placeholders, (trainer, trainer.context))
            vars(trainer).update(values)
            set_states(template.generators)
            return values["model"]
        earlier = dict(vars(trainer))
        before = self._snapshot(earlier, (trainer, trainer.context))
        model = trainer.make_model().to(trainer.device)
        try:
            self._template = self._record(trainer, model, before)
        except Exception as error:  # noqa: BLE001 - objects refuse copying with errors of many types
            self._disable(one_line(error))
        return model

    def _record(self, trainer: Any, model: Any, before: Snapshot) -> _Template:
        """Return the template of a call of ``make_model``; raise an exception if a copy could not repeat the call."""
        owners = (trainer, trainer.context)
        placeholders = (object(), object())
        generators = current_states()
        values = {**vars(trainer), "model": model}
        earlier = {name: values.pop(name) for name in before.attributes.values}  # leaves what make_model has added
        if changed := self._snapshot(earlier, owners).differences(before):
            raise ValueError(f"make_model changes the attribute {changed[0]}")
        if "data" in values and _is_unchanged(values["data"], trainer):
            del values["data"]  # the next trainer reads its own at the first use
        is_first_template = not self._digests
        if is_first_template:
            self._profile.find_globals(trainer)
        snapshot = self._snapshot(values, owners)
        _check_copyable(snapshot, model)
        shared = snapshot.shared_objects()
        if any(map(self._profile.is_shared, model.parameters())):
            raise ValueError("its parameters belong to a global or a cache")
        copies = _copied(values, shared, owners, placeholders)
        frozen: list[object] = [array_digest(item) for item in _frozen(model)]
        content = (list(snapshot.digests().values()), frozen, generators)
        digest = xxhash.xxh3_128_digest(repr(content).encode())
        return _Template(
            values=copies,
            placeholders=placeholders,
            shared=shared,
            generators=generators,
            digest=digest,
            frozen_digests=frozen,
            samples=_samples(model),
        )

    def _admit(self, trainer: Any, template: _Template) -> None:
        """Keep a template, unless the rest of the constructor has changed the base, or a training would."""
        frozen = list(_frozen(template.values["model"]))
        adapter = adapter_of(trainer)
        adapter.end_construction()  # the constructor may have changed which tensors are frozen
        trained_tensors = adapter.module_tensors().values()
        trained_addresses = {tensor.data_ptr() for tensor in trained_tensors}
        trains_base = any(parameter.data_ptr() in trained_addresses for parameter in frozen)
        if trains_base or [array_digest(parameter) for parameter in frozen] != template.frozen_digests:
            self._disable("the constructor or the job changes tensors that make_model has frozen")
        else:
            self._digests[trainer.context.index] = template.digest

    def _snapshot(self, values: dict[str, Any], owners: Owners) -> Snapshot:
        """Take the fingerprints of some attributes, without reading the base, the trainer or its context."""
        skipped = list(owners)
        if "model" in values:
            skipped += _frozen(values["model"])
        named = {str(position): item for position, item in enumerate(skipped)}
        attributes = Attributes(values=values, named=named)  # of a named object, only the name is hashed
        return Snapshot(attributes, lambda _name, _position, item: self._profile.is_shared(item))

    def _disable(self, reason: str) -> None:
        self._template = None
        self._is_enabled = False
        _log.info("make_model runs for each call, since its module cannot be copied: %s", reason)


def _keeps_base_frozen(kind: Any) -> bool:
    """Return whether a factory is a plain `TorchTrainer` that shares and trains only a part of its module."""
    if not is_torch_subclass(kind) or kind.__new__ is not object.__new__:
        return False
    return bool(kind.shared == "trainable" and kind.train is torch_trainer_class().train)


def _frozen(model: Any) -> Iterator[Any]:
    return (item for item in model.parameters() if not item.requires_grad)


def _samples(model: Any) -> list[object]:
    """Hash a few evenly spaced values of each frozen parameter."""
    flattened = (parameter.detach().reshape(-1) for parameter in _frozen(model))
    return [array_digest(values[:: len(values) // SAMPLES + 1]) for values in flattened]


def _is_unchanged(data: Any, trainer: Any) -> bool:
    """Return whether the examples that ``make_model`` has read are still those of the client."""
    reread = type(trainer).data.func(trainer)  # bypasses the cached_property
    for name in ("train", "test"):
        if name not in vars(data):  # it was never read
            continue
        used = vars(data)[name]
        fresh = getattr(reread, name)
        if array_digest(used.x) != array_digest(fresh.x) or array_digest(used.y) != array_digest(fresh.y):
            return False
    return True


def _check_copyable(snapshot: Snapshot, model: Any) -> None:
    """Raise `ValueError` if a copy would lose something, or still refer to the original."""
    for parameter in model.parameters():
        if not is_array(parameter) or has_tensor_hooks(parameter):
            raise ValueError("it has quantised parameters, or hooks on parameters")
    originals = {id(item) for item in snapshot.objects()}
    originals |= {id(item) for item in snapshot.attributes.named.values()}
    for name, fingerprint in snapshot.prints.items():
        captured = _captured_by_functions(fingerprint.objects)
        if fingerprint.unreadable:
            raise ValueError(f"{name} holds {fingerprint.unreadable}")
        # A snapshot does not list tuples among its objects, so any captured tuple may hold an original.
        if any(id(item) in originals or type(item) is tuple for item in captured):
            raise ValueError(f"{name} holds a function that has captured an object")


def _captured_by_functions(objects: list[Any]) -> list[Any]:
    """Return the closures and defaults of the functions among some objects. ``deepcopy`` does not copy these."""
    captured = []
    for item in objects:
        if isinstance(item, FunctionType):
            captured += [cell.cell_contents for cell in item.__closure__ or ()]
            captured += item.__defaults__ or ()
    return captured


def _copied(
    values: dict[str, Any],
    shared: list[Any],
    owners: Owners,
    new_owners: Owners,
    *,
    clones: bool = True,
) -> dict[str, Any]:
    """Return a deep copy of a module and further attributes, which refers to ``new_owners`` in place of ``owners``.

    The ``shared`` objects are not copied. The parameters are new objects on the same memory, except that with
    ``clones`` the trainable ones get their own.
    """
    replacements = {id(item): item for item in shared}
    for owner, new_owner in zip(owners, new_owners, strict=True):
        replacements[id(owner)] = new_owner
    for parameter in values["model"].parameters():
        data = parameter.data
        if clones and parameter.requires_grad:
            data = data.clone()
        replacement = type(parameter)(data, parameter.requires_grad)
        vars(replacement).update(vars(parameter))
        replacements[id(parameter)] = replacement
    return copy.deepcopy(values, memo=replacements)
