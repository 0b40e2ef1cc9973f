"""Learn which numbers a client's classes have, and which base its trainer has loaded."""

import logging
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Any, Final, TypeVar

from fedjob_client._lifecycle.attributes import unwrapped
from fedjob_client._lifecycle.class_numbers import (
    Classes,
    as_classes,
    classes_in,
    is_of_a_dataset,
    keeps_labels,
    watching_loaders,
)
from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.errors import ClientError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._records.model_signature import CLASSES_REMEDY, Meaning, clash, hashed, numbering_of

MAX_LOGGED: Final = 50
Result = TypeVar("Result")

_log = logging.getLogger(__name__)


class ClassesError(ClientError):
    """The data sets of one client number their classes differently."""

    reason = Reason.CLIENTS_DISAGREE


class MeaningTracker:
    """Follows the trainers of one client. With ``hides_names``, no hash of a single class leaves it."""

    def __init__(self, *, hides_names: bool) -> None:
        self._hides_names = hides_names
        self._base: Meaning | None = None
        self._known: Classes = {}
        """All classes that its data sets have shown."""
        self._is_taken_over = False
        """True if the trainer's ``class_to_idx`` is only that of one of its data sets."""
        self._is_inferred = self._has_conflict = False
        """As in `Meaning`."""
        self._announced: Classes | None = None
        self._conflict: ClassesError | None = None

    @contextmanager
    def meeting(self, trainer: Any, *, evaluates: bool) -> Iterator[None]:
        """Note the loaders that a new trainer creates in the block. ``evaluates`` also asks for its held-out one."""
        self._base = self._announced = self._conflict = None
        with watching_loaders("__init__") as datasets:
            yield
            if evaluates:
                _ask_for_held_out(trainer)
        try:
            self._announced = self._classes(trainer, datasets)
        except ClassesError as error:  # a step raises it, since a program that does not start would only be replaced
            self._conflict = error

    def announced(self, trainer: Any) -> Meaning | None:
        """Return what is known before the first step. The first call for a trainer reads its whole base."""
        return self._told(trainer, self._announced)

    def observed(self, trainer: Any, step: Callable[[], Result]) -> tuple[Result, Meaning | None]:
        """Run a training or an evaluation, and return its result with the meaning that it had.

        Raises:
            ClassesError: Its data sets contradict each other, or those of an earlier step.
        """
        if self._conflict is not None:
            raise self._conflict
        self._read_base(trainer)  # first, since an evaluation may merge an adapter into it
        with watching_loaders("__iter__") as datasets:
            result = step()
        return result, self._told(trainer, self._classes(trainer, datasets) or self._announced)

    def _told(self, trainer: Any, classes: Classes | None) -> Meaning | None:
        meaning = self._read_base(trainer) or Meaning()
        if classes and not _has_personal_classes(trainer):
            numbering = numbering_of(classes, hides_names=self._hides_names)
            flags = {"is_inferred": self._is_inferred, "has_conflict": self._has_conflict}
            meaning = meaning.model_copy(update={"classes": numbering, **flags})
        return meaning if meaning.classes or meaning.base or meaning.frozen else None

    def _read_base(self, trainer: Any) -> Meaning | None:
        if self._base is None and (inner := _inner(trainer)) is not None:
            declared = getattr(inner, "base_digest", None)
            if isinstance(declared, str | bytes | int):
                self._base = Meaning(base=hashed(declared.hex() if isinstance(declared, bytes) else str(declared), 32))
            elif _is_torch(inner) and inner.shared != "all":
                self._base = Meaning(frozen=_frozen().sketch_of(inner.model, inner._fedjob_fates))  # noqa: SLF001 - our own
            else:
                self._base = Meaning()
        return self._base

    def _classes(self, trainer: Any, datasets: Sequence[Any]) -> Classes:
        """Return the classes of one step. A declared numbering counts alone, unless it is that of a data set."""
        loaders = [found for found in map(classes_in, datasets) if found]
        parts = _labelled([[numbers for _, numbers in found] for found in loaders])
        declared = getattr(inner := _inner(trainer), "class_to_idx", None)
        if (classes := as_classes(declared)) is not None:
            is_loaded = any(declared is own for found in loaders for own, _ in found)
            self._is_taken_over = self._is_taken_over or is_loaded or is_of_a_dataset(declared, inner)
            parts = parts if self._is_taken_over and parts else [classes]
        if parts and (classes is None or self._is_taken_over):
            self._is_inferred |= not (_uses_labels(inner) and all(map(keeps_labels, datasets)))
        for part in parts:
            self._add(part)
        return {name: number for part in parts for name, number in part.items()}

    def _add(self, classes: Classes) -> None:
        if classes.items() <= self._known.items():
            return
        if (number := clash(_pairs(self._known), _pairs(classes))) is not None:
            if not self._has_conflict:
                _log.warning("one data set has the classes %s, another %s", _listed(self._known), _listed(classes))
            if self._is_inferred:
                self._has_conflict = True
                return
            raise ClassesError(  # without names, which may not leave a site
                "its data sets for training or evaluation number their classes differently: they disagree about the "
                f"number {number}, and its log lists them; {CLASSES_REMEDY}"
            )
        self._known = self._known | classes
        _log.info("the classes are numbered %s", _listed(self._known))


def check_adapter(trainer: Any) -> None:
    """Raise `TrainerError` if a trainer's adapter would not fit its base outside the job."""
    if _is_torch(inner := _inner(trainer)) and "peft" in sys.modules:
        states = current_states()
        try:
            import_module("fedjob_client.torch._adapter").check_loadable(inner)
        finally:
            set_states(states)


def _labelled(loaders: Sequence[Sequence[Classes]]) -> list[Classes]:
    """Return the numberings of a step, without loaders of unrelated data such as a folder ``unlabelled``."""
    names = [{name for part in parts for name in part} for parts in loaders]
    main = max(names, key=len, default=set())
    return [part for own, parts in zip(names, loaders, strict=True) if own & main for part in parts]


def _uses_labels(trainer: Any) -> bool:
    """Return whether a batch's labels surely reach the loss as they are."""
    if not _is_torch(trainer):
        return False
    base = sys.modules["fedjob_client.torch._trainer"].TorchTrainer
    methods = ("train", "fit", "evaluate", "forward", "loss")
    return all(getattr(getattr(trainer, name), "__func__", None) is getattr(base, name) for name in methods)


def _ask_for_held_out(trainer: Any) -> None:
    inner = _inner(trainer)
    if not _is_torch(inner):
        return
    base, kind = sys.modules["fedjob_client.torch._trainer"].TorchTrainer, type(inner)
    if kind.evaluate is base.evaluate and kind.make_loader is not base.make_loader:
        with suppress(Exception):  # the first evaluation reports it
            inner.make_loader("test", 1, sys.modules["torch"].Generator())


def _has_personal_classes(trainer: Any) -> bool:
    inner = _inner(trainer)
    return _is_torch(inner) and _frozen().has_personal_output(inner.model, inner._fedjob_fates)  # noqa: SLF001 - our own


def _inner(trainer: Any) -> Any:
    """Return the user's trainer; ``None`` before the survey."""
    inner: Any = trainer._trainer if isinstance(trainer, TableTrainer) else trainer  # noqa: SLF001 - our own
    return unwrapped(inner)


def _is_torch(trainer: Any) -> bool:
    module = sys.modules.get("fedjob_client.torch._trainer")
    return module is not None and isinstance(trainer, module.TorchTrainer)


def _frozen() -> Any:
    return import_module("fedjob_client.torch._frozen")  # it needs PyTorch


def _pairs(classes: Classes) -> Iterable[tuple[int, str]]:
    return ((number, name) for name, number in classes.items())


def _listed(classes: Classes) -> str:
    return shortened([f"{number} {name!r}" for number, name in sorted(_pairs(classes))], MAX_LOGGED)
