"""Learn how a client numbers its classes, and which pretrained weights its trainer has loaded.

Updates of equal shape can still be incompatible: output 0 may be "cat" at one site and "dog" at another, or two
adapters may sit on different bases. So each training and evaluation runs through `MeaningTracker.observed`, and its
report carries a signature of both, the `Meaning`. The job compares the signatures of its clients. A trainer may declare
``class_to_idx`` and ``base_digest``; otherwise they are read from its PyTorch data sets and its module.
"""

import logging
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final, TypeVar

from fedjob_client._adapter import adapter_of
from fedjob_client._lifecycle.class_numbers import (
    Classes,
    as_classes,
    classes_in,
    is_of_a_dataset,
    watching_loaders,
)
from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_client._training.torch_lookup import (
    is_torch_trainer,
    torch_trainer_class,
)
from fedjob_client._training.wrappers import (
    inner_if_prepared,
    inner_trainer,
    is_prepared,
    script_of,
)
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
        """The signature of the current trainer's base, once it has been read."""
        self._known: Classes = {}
        """All classes that its data sets have shown."""
        self._is_from_dataset = False
        """True if the trainer's ``class_to_idx`` is only that of one of its data sets."""
        self._announced: Classes | None = None
        """The classes that the trainer has shown before its first step."""
        self._pending_error: ClassesError | None = None
        """A contradiction that a new trainer has shown, and that its first step raises."""

    @contextmanager
    def watching_new(self, trainer: Any, *, evaluates: bool) -> Iterator[None]:
        """Note the loaders that a new trainer creates in the block. ``evaluates`` also asks for its held-out one."""
        self._base = None
        self._announced = None
        self._pending_error = None
        with watching_loaders("__init__") as datasets:
            yield
            if evaluates:
                _ask_for_held_out(trainer)
        try:
            self._announced = self._classes(trainer, datasets)
        except ClassesError as error:  # raised at the start, it would only make the operator replace the client
            self._pending_error = error

    def announced(self, trainer: Any) -> Meaning | None:
        """Return the signature before the first step. The first call for a trainer reads its whole base."""
        return self._signature(trainer, self._announced)

    def observed(self, trainer: Any, step: Callable[[], Result]) -> tuple[Result, Meaning | None]:
        """Run a training or an evaluation, and return its result with the signature of its classes and base.

        Raises:
            ClassesError: Its data sets contradict each other, or those of an earlier step.
        """
        if self._pending_error is not None:
            raise self._pending_error
        self._read_base(trainer)  # first, since an evaluation may merge an adapter into it
        with watching_loaders("__iter__") as datasets:
            result = step()
        classes = self._classes(trainer, datasets) or self._announced
        return result, self._signature(trainer, classes)

    def _signature(self, trainer: Any, classes: Classes | None) -> Meaning | None:
        meaning = self._read_base(trainer) or Meaning()
        if classes and not adapter_of(inner_if_prepared(trainer)).has_personal_output():
            numbering = numbering_of(classes, hides_names=self._hides_names)
            meaning = meaning.model_copy(update={"classes": numbering})
        is_empty = not (meaning.classes or meaning.base or meaning.frozen)
        return None if is_empty else meaning

    def _read_base(self, trainer: Any) -> Meaning | None:
        if self._base is None and is_prepared(trainer):
            self._base = _base_signature(inner_trainer(trainer))
        return self._base

    def _classes(self, trainer: Any, datasets: Sequence[Any]) -> Classes:
        """Return the classes of one step, from the data sets that it has used.

        A ``class_to_idx`` of the trainer overrides them. One that is merely taken from a data set, as in
        ``self.class_to_idx = folder.class_to_idx``, counts only if the step has shown no numbering.
        """
        parts_by_loader = list(map(classes_in, datasets))
        loaders = [[numbering for _, numbering in parts] for parts in parts_by_loader]
        if script := script_of(trainer):  # its loaders are in another process
            loaders += script.observed.numberings
        numberings = _related_numberings(loaders)

        inner = inner_if_prepared(trainer)
        trainer_mapping = getattr(inner, "class_to_idx", None)
        declared = as_classes(trainer_mapping)
        if declared is not None and not self._is_from_dataset:
            is_from_loader = any(mapping is trainer_mapping for parts in parts_by_loader for mapping, _ in parts)
            self._is_from_dataset = is_from_loader or is_of_a_dataset(trainer_mapping, inner)
        is_explicit = declared is not None and not self._is_from_dataset
        if declared is not None and (is_explicit or not numberings):
            numberings = [declared]

        classes: Classes = {}
        for numbering in numberings:
            self._add(numbering)
            classes |= numbering
        return classes

    def _add(self, classes: Classes) -> None:
        """Add a numbering to the known classes; raise `ClassesError` if it contradicts them."""
        if classes.items() <= self._known.items():
            return
        number = clash(_pairs(self._known), _pairs(classes))  # a class number on which the two disagree
        if number is not None:
            _log.warning("one data set has the classes %s, another %s", _listed(self._known), _listed(classes))
            raise ClassesError(  # without names, which may not leave a site
                "its data sets for training or evaluation number their classes differently: they disagree about the "
                f"number {number}, and its log lists them; {CLASSES_REMEDY}"
            )
        self._known = self._known | classes
        _log.info("the classes are numbered %s", _listed(self._known))


def check_adapter(trainer: Any) -> None:
    """Raise `TrainerError` if a trainer's adapter would not fit its base outside the job."""
    if "peft" in sys.modules:
        states = current_states()  # the check must not change the global random numbers
        try:
            adapter_of(inner_if_prepared(trainer)).check_export()
        finally:
            set_states(states)


def _base_signature(trainer: Any) -> Meaning:
    """Identify the weights that a trainer does not share: by its ``base_digest``, or by a sketch of their values."""
    declared = getattr(trainer, "base_digest", None)
    if isinstance(declared, bytes):
        declared = declared.hex()
    if isinstance(declared, str | int):
        return Meaning(base=hashed(str(declared), 32))
    return Meaning(frozen=adapter_of(trainer).frozen())


def _related_numberings(loaders: Sequence[Sequence[Classes]]) -> list[Classes]:
    """Return the numberings of the loaders that share a class name with the one that has the most classes.

    This leaves out unrelated data, such as a loader whose only folder is ``unlabelled``.
    """
    names_by_loader = [set[str]().union(*numberings) for numberings in loaders]
    main_names = max(names_by_loader, key=len, default=set())
    related = (loader for names, loader in zip(names_by_loader, loaders, strict=True) if names & main_names)
    return [numbering for loader in related for numbering in loader]


def _ask_for_held_out(trainer: Any) -> None:
    """Let a `TorchTrainer` create its test loader, so that the loader's classes are seen."""
    inner = inner_if_prepared(trainer)
    if not is_torch_trainer(inner):
        return
    base = torch_trainer_class()
    kind = type(inner)
    if kind.evaluate is base.evaluate and kind.make_loader is not base.make_loader:
        with suppress(Exception):  # the first evaluation reports it
            inner.make_loader("test", 1, sys.modules["torch"].Generator())


def _pairs(classes: Classes) -> Iterable[tuple[int, str]]:
    return ((number, name) for name, number in classes.items())


def _listed(classes: Classes) -> str:
    return shortened([f"{number} {name!r}" for number, name in sorted(_pairs(classes))], MAX_LOGGED)
