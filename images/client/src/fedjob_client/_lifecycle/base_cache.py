"""Load a frozen base once for each client of a host, and not for each call.

With ``shared = "trainable"``, a later trainer gets a copy of the result of ``make_model``, in which the frozen
parameters share their memory. The rest of its constructor runs as usual. A client's first module is always its own,
and it gets copies only of a module that had the same fingerprint.

The module of a built-in pretrained model is the same for all clients, so only the first trainer loads it.
"""

import copy
import logging
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial, wraps
from types import FunctionType
from typing import Any, Final

import xxhash

from fedjob_client._lifecycle.attributes import TENSOR_HOOKS, Attributes
from fedjob_client._lifecycle.fingerprints import Snapshot, array_digest, is_array
from fedjob_client._lifecycle.generators import States, current_states, set_states
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client.errors import one_line
from fedjob_client.trainer import ClientContext, TrainerFactory

SAMPLES: Final = 61
"""Values of each frozen tensor that are compared before a copy. Trainings compare all of them."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Template:
    """Everything that one call of ``make_model`` has done."""

    values: dict[str, Any]
    """The module as ``model``, and further attributes that it has set, such as a tokenizer."""
    placeholders: tuple[object, object]
    """Stand in `values` for the trainer and its context."""
    shared: list[Any]
    generators: States
    digest: bytes
    frozen_digests: list[object]
    samples: list[object]


class BaseCache:
    """Holds the result of one ``make_model``, so at most one base is in memory."""

    def __init__(self, profile: TrainerProfile) -> None:
        self._profile = profile
        self._digests: dict[int, bytes] = {}
        """By client."""
        self._template: _Template | None = None
        self._is_possible = True
        self._built_in: tuple[object, Any] | None = None
        """The classes for which a built-in trainer has loaded its module, and that module."""

    def clear(self) -> None:
        """Drop the base, which a failed call may have changed."""
        self._template = self._built_in = None

    def wrap(self, kind: Any) -> TrainerFactory:
        """Return a factory that uses the cache, if the class is one whose trainings leave the base unchanged."""
        pretrained = getattr(
            sys.modules.get("fedjob_workloads._finetuning.trainers.pretrained"), "PretrainedTrainer", None
        )
        if isinstance(kind, partial) and pretrained in getattr(kind.func, "__mro__", ()):
            return partial(self._construct_built_in, kind)
        base = getattr(sys.modules.get("fedjob_client.torch._trainer"), "TorchTrainer", None)
        factory: TrainerFactory = kind
        is_plain = base in getattr(kind, "__mro__", ()) and kind.__new__ is object.__new__
        if base is None or not is_plain or kind.shared != "trainable" or kind.train is not base.train:
            return factory

        @wraps(kind, updated=())
        def construct(context: ClientContext) -> Any:
            if not self._is_possible:
                return kind(context)
            template = self._template
            if template and (template.digest != self._digests.get(context.index) or not _is_intact(template)):
                template = self._template = None
            trainer = object.__new__(kind)
            vars(trainer)["make_model"] = partial(self._make_model, trainer)
            trainer.__init__(context)
            vars(trainer).pop("make_model", None)
            if template is None and self._template is not None:
                self._admit(trainer, self._template)
            return trainer

        return construct

    def _construct_built_in(self, factory: Any, context: ClientContext) -> Any:
        if not self._is_possible:
            return factory(context)
        trainer = object.__new__(factory.func)
        vars(trainer)["make_model"] = partial(self._built_in_model, trainer)
        trainer.__init__(context, **factory.keywords)
        return trainer

    def _built_in_model(self, trainer: Any) -> Any:
        del vars(trainer)["make_model"]  # `init` draws from another seed
        classes, owners = trainer.data.num_classes, (trainer, trainer.context)
        # Without adapters, each call begins by overwriting all parameters. Clones would only double the memory.
        copied = partial(_copied, shared=[], owners=owners, new_owners=owners, clones=trainer.shared != "all")
        if self._built_in is not None and self._built_in[0] == classes:
            return copied({"model": self._built_in[1]})["model"]
        self._built_in = None  # first, to make room
        values = {"model": trainer.make_model().to(trainer.device)}
        try:
            _check_copyable(self._snapshot(values, owners), values["model"])
            self._built_in = classes, copied(values)["model"]
        except Exception as error:  # noqa: BLE001 - objects refuse copying with errors of many types
            self._refuse(one_line(error))
        return values["model"]

    def _make_model(self, trainer: Any) -> Any:
        del vars(trainer)["make_model"]  # a second call, such as for a teacher, is the user's own
        if (template := self._template) is not None:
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
            self._refuse(one_line(error))
        return model

    def _record(self, trainer: Any, model: Any, before: Snapshot) -> _Template:
        owners, placeholders, generators = (trainer, trainer.context), (object(), object()), current_states()
        values = {**vars(trainer), "model": model}
        earlier = {name: values.pop(name) for name in before.attributes.values}
        if changed := self._snapshot(earlier, owners).differences(before):
            raise ValueError(f"make_model changes the attribute {changed[0]}")
        if "data" in values and _is_unchanged(values["data"], trainer):
            del values["data"]  # the next trainer reads its own at the first use
        if not self._digests:
            self._profile.find_globals(trainer)
        snapshot = self._snapshot(values, owners)
        _check_copyable(snapshot, model)
        shared = [each.objects[position] for each in snapshot.prints.values() for position in each.shared]
        if any(map(self._profile.is_shared, model.parameters())):
            raise ValueError("its parameters belong to a global or a cache")
        copies = _copied(values, shared, owners, placeholders)
        frozen: list[object] = [array_digest(item) for item in _frozen(model)]
        digest = xxhash.xxh3_128_digest(repr(([*map(snapshot.digest, values)], frozen, generators)).encode())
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
        vars(trainer).pop("_fedjob_fates", None)
        trained = {item.data_ptr() for item in trainer._fedjob_tensors().values()}  # noqa: SLF001 - not for subclasses
        if (
            any(item.data_ptr() in trained for item in frozen)
            or [*map(array_digest, frozen)] != template.frozen_digests
        ):
            self._refuse("the constructor or the job changes tensors that make_model has frozen")
        else:
            self._digests[trainer.context.index] = template.digest

    def _snapshot(self, values: dict[str, Any], owners: tuple[object, object]) -> Snapshot:
        unread = (*owners, *(_frozen(values["model"]) if "model" in values else ()))
        attributes = Attributes(values=values, named={str(at): item for at, item in enumerate(unread)})
        return Snapshot(attributes, lambda _name, _position, item: self._profile.is_shared(item))

    def _refuse(self, reason: str) -> None:
        self._template, self._is_possible = None, False
        _log.info("make_model runs for each call, since its module cannot be copied: %s", reason)


def _frozen(model: Any) -> Iterator[Any]:
    return (item for item in model.parameters() if not item.requires_grad)


def _samples(model: Any) -> list[object]:
    return [array_digest(item.detach().reshape(-1)[:: item.numel() // SAMPLES + 1]) for item in _frozen(model)]


def _is_intact(template: _Template) -> bool:
    """Notice an evaluation that has merged the adapters into the base."""
    return _samples(template.values["model"]) == template.samples


def _is_unchanged(data: Any, trainer: Any) -> bool:
    """Return whether the examples that ``make_model`` has read are still those of the client."""
    again = type(trainer).data.func(trainer)
    pairs = [(vars(data)[name], getattr(again, name)) for name in ("train", "test") if name in vars(data)]
    return all(array_digest(a.x) == array_digest(b.x) and array_digest(a.y) == array_digest(b.y) for a, b in pairs)


def _check_copyable(snapshot: Snapshot, model: Any) -> None:
    """Raise `ValueError` if a copy would lose something, or still refer to the original."""
    if not all(
        is_array(item) and not any(getattr(item, name, None) for name in TENSOR_HOOKS) for item in model.parameters()
    ):
        raise ValueError("it has quantised parameters, or hooks on parameters")
    own = {id(item) for each in snapshot.prints.values() for item in each.objects}
    own |= set(map(id, snapshot.attributes.named.values()))
    for name, each in snapshot.prints.items():
        functions = [item for item in each.objects if isinstance(item, FunctionType)]
        captured = [cell.cell_contents for item in functions for cell in item.__closure__ or ()]
        captured += [value for item in functions for value in item.__defaults__ or ()]
        if each.unreadable or any(id(item) in own or type(item) is tuple for item in captured):
            raise ValueError(f"{name} holds {each.unreadable or 'a function that has captured an object'}")


def _copied(
    values: dict[str, Any],
    shared: list[Any],
    owners: tuple[object, object],
    new_owners: tuple[object, object],
    *,
    clones: bool = True,
) -> dict[str, Any]:
    """Return a deep copy whose parameters share their memory; with ``clones``, only the frozen ones."""
    memo = {id(item): item for item in shared} | dict(zip(map(id, owners), new_owners, strict=True))
    for item in values["model"].parameters():
        data = item.data.clone() if clones and item.requires_grad else item.data
        memo[id(item)] = twin = type(item)(data, item.requires_grad)
        vars(twin).update(vars(item))
    return copy.deepcopy(values, memo)
