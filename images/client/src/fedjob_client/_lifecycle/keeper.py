"""Give each step of a client the state that the step before it has left, whichever process has run that one."""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from fedjob_client._lifecycle.attributes import keeps_nothing, seeds_each_training, stores_itself, unwrapped
from fedjob_client._lifecycle.generators import States, current_states, set_states
from fedjob_client._lifecycle.pickling import NotStorableError, TooLargeError
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.state_files import NOTHING, Kept, StateFiles, StatesInMemory, Step, is_training
from fedjob_client._lifecycle.states import ExplicitState, InferredState, TrainerState
from fedjob_client._training.personal import Store
from fedjob_client.errors import DataError, one_line
from fedjob_client.trainer import Stateful, Trainer
from fedjob_protocol._codes.errors import shortened

MAX_BYTES_IN_MEMORY: Final = 64 << 20
"""Largest state of which a client without a folder keeps copies, to repeat a step."""
PUBLIC_NUMBERS: Final = (
    "the trainer draws from global random generators, which the server can predict from the job's seed; if that is "
    "noise for privacy, call fedjob_client.randomness.mark_private in its constructor"
)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class StateSettings:
    """Where and how one client's state is stored."""

    folder: Path | None = None
    """``None``: in memory."""
    is_durable: bool = False
    """The folder outlasts the client's pod."""
    is_dropped: bool = False
    """Each call has a new trainer, as on a host."""
    is_declared: bool = False
    """The job has personal layers, or an algorithm with memory. Both have files of their own."""
    layers: Store | None = None
    """The personal layers, which a training stores before its update is checked."""
    is_private: bool = False
    """The job has differential privacy, so it must not learn whether the data have changed an attribute."""
    job_digest: str = ""
    """At a member: of the trainer, data and privacy. A state that was stored under others is not used."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StateSummary:
    """A client's state after a step."""

    since: int | None = None
    """The round in which it began; ``None`` without state, or if the job must not learn of it."""
    names: tuple[str, ...] = ()
    """Attributes, or keys of the ``state_dict``."""
    is_durable: bool = True
    problem: str | None = None
    """Why no folder would keep it, or why a step was not undone."""


class StateKeeper:
    """Creates one client's trainers, restores their state before a step, and stores it afterwards."""

    def __init__(self, index: int, profile: TrainerProfile, settings: StateSettings) -> None:
        self._index, self._profile, self._settings = index, profile, settings
        self._memory: dict[Step, Kept] = {}
        self._seeded: Callable[[], set[str]] = set
        self.step: Step | None = None
        """The step of the current call; ``None`` if it only reads."""
        self.release()

    def release(self) -> None:
        """Forget the trainer, so that its memory is freed."""
        self._trainer: Any = None
        self._state: TrainerState | None = None
        """``None`` until the trainer's first step."""
        self._files: StateFiles | None = None
        """Set during a step."""
        self._stored_at: Step | None = None
        """The step whose stored state the trainer has, unless it `_is_dirty`."""
        self._is_dirty = False
        self._current = NOTHING
        """The trainer's state, without the values."""
        self._is_captured = False
        self._unwritten: Kept | None = None
        self._first_generators: States = {}
        self.problem: Exception | None = None
        """Why the state is only in the trainer, from now on."""
        self._last_step: Step = (-1, 0)
        self._missed_rollback = False
        """With a `problem`: a step has started from what a repeated or an unfinished one has left."""

    @property
    def settings(self) -> StateSettings:
        """The settings for storing the state."""
        return self._settings

    @property
    def profile(self) -> TrainerProfile:
        """The process's knowledge of the trainer's class."""
        return self._profile

    @property
    def since(self) -> int | None:
        """The round in which the state began, as far as it is known before the current step ends."""
        return self._current.since

    @property
    def has_no_state(self) -> bool:
        """True if the trainer is as its constructor has left it."""
        return self._state is not None and not (self.problem or self._current.has_values or self._current.generators)

    @property
    def is_disposable(self) -> bool:
        """True if nothing is lost with this object and its trainer."""
        if self._settings.folder is None:
            return self._profile.keeps_nothing and not (self._settings.is_declared or stores_itself(self._trainer))
        return self.problem is None

    def hand_over(self) -> None:
        """Let the next client that gets this trainer, which `has_no_state`, use its fingerprints."""
        self._profile.unchanged = self._state.lasting_snapshot() if self._state else None

    def create(self, make: Callable[[], Trainer]) -> Trainer:
        """Create the trainer; within a step, with the state that the step starts from.

        Raises:
            ClientError: The constructor failed, or the state is damaged or does not fit.
        """
        profile = self._profile
        self.release()
        trainer = make()
        profile.keeps_nothing = keeps_nothing(unwrapped(trainer))
        is_inferred = not (profile.keeps_nothing or isinstance(unwrapped(trainer), Stateful))
        if self._settings.is_dropped and self.step is not None and is_inferred and profile.unstable is None:
            # The second trainer shows which objects are shared, the third which attributes differ each time.
            profile.study(unwrapped(trainer))
            del trainer
            second = profile.study(unwrapped(make()))
            trainer = make()
            profile.unstable = frozenset(profile.snapshot(unwrapped(trainer)).differences(second))
        self._trainer = unwrapped(trainer)
        if not profile.keeps_nothing and not (is_training(self.step) and seeds_each_training(self._trainer)):
            self._first_generators = current_states()
        try:
            self.begin(self.step)
        except BaseException:
            self.release()
            raise
        return trainer

    def begin(self, step: Step | None) -> bool:
        """Prepare the trainer, if there is one, for a call; return false if that takes a new trainer."""
        self.step = step
        if step is None or self._trainer is None or self._files is not None:
            return True
        settings = self._settings
        has_files = not self._profile.keeps_nothing or settings.is_declared or stores_itself(self._trainer) is not None
        if settings.folder and has_files and not self.problem:
            files = StateFiles(settings.folder, step, settings.job_digest)
        else:
            files = StatesInMemory(self._memory, step)
        is_current = self._state is not None and not self._is_dirty and files.previous == self._stored_at
        if not (self.problem or is_current or self._restore(files)):
            return False
        self._missed_rollback |= bool(self.problem) and (step <= self._last_step or not self._is_captured)
        self._last_step = step
        self._files, self._is_dirty, self._is_captured = files, True, False
        self._set_generators(step)
        return True

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the trainer's code, and store the state unless that raises."""
        with self._undoing_layers():
            if self.step is None or self._profile.keeps_nothing:
                yield
            else:
                with self._profile.first_states.watching(self._index) as self._seeded:
                    yield
            self.store()

    @contextmanager
    def _undoing_layers(self) -> Iterator[None]:
        """Remove the personal layers that a failing block adds. Those of an earlier attempt may have counted."""
        layers = {} if self._settings.layers is None else self._settings.layers
        before = set(iter(layers))
        try:
            yield
        except BaseException:
            for number in set(layers) - before:
                del layers[number]
            raise

    def end(self) -> None:
        """End a call, however it went."""
        self.step = self._files = self._unwritten = None

    def summary(self) -> StateSummary:
        """Describe the state. Within a step, the trainer must have done its work."""
        self._capture()
        problem = None if isinstance(self.problem, TooLargeError) and not self._missed_rollback else self.problem
        return StateSummary(
            since=self._current.since,
            names=(*self._current.changed, *self._current.removed),
            is_durable=self._settings.is_durable,
            problem=None if problem is None else self._explained(problem),
        )

    def store(self) -> None:
        """Store the state that the step leaves. If that is not possible, set `problem`."""
        if (files := self._files) is None or files.is_late:
            return
        self._capture()
        if not self.problem:
            try:
                self._stored_at, self._is_dirty = files.leave(self._unwritten), False
            except DataError as error:
                self._give_up(files, error)

    def construct(self, make: Callable[[], Trainer]) -> Trainer:
        """Call a constructor with the client's first generators. The argument of `create` does so for a new trainer."""
        if self._profile.keeps_nothing:
            return make()
        self._profile.free_memory()
        self._profile.first_states.reset(self._index)
        with self._profile.first_states.watching(self._index):
            return make()

    def _restore(self, files: StateFiles) -> bool:
        kept = files.kept
        try:
            if self._state is None:
                self._state = self._new_state()
                self._state.restore(kept)
            elif not self._state.rewind(kept, is_last_capture=files.previous == self._stored_at):
                return False
        except MemoryError:
            raise
        except Exception as error:
            raise files.unfit(one_line(error)) from error
        self._current, self._stored_at = replace(kept, values=b""), files.previous
        return True

    def _new_state(self) -> TrainerState:
        if self._profile.keeps_nothing:
            return TrainerState()
        if isinstance(self._trainer, Stateful):
            return ExplicitState(self._trainer, self._profile)
        return InferredState(self._trainer, self._profile, is_dropped=self._settings.is_dropped)

    def _set_generators(self, step: Step) -> None:
        first, seeds_itself = self._profile.first_states, seeds_each_training(self._trainer)
        if self._profile.keeps_nothing or (seeds_itself and is_training(step)):
            return
        if first.is_secret and step != (0, 0):
            first.scramble()
        elif seeds_itself and step != (0, 0):
            first.seed(self._index, step[0])
        else:
            set_states(self._first_generators | self._current.generators)

    def _changed_generators(self) -> States:
        """Return the generators that the next step continues. Secret states must not reach the disk."""
        if self._profile.keeps_nothing or self._profile.first_states.is_secret or seeds_each_training(self._trainer):
            return {}
        return {name: state for name, state in current_states().items() if state != self._first_generators.get(name)}

    def _capture(self) -> None:
        if self._is_captured or self._files is None or self._state is None or self.step is None:
            return
        before, generators = self._current, self._changed_generators()
        self._is_captured, self._stored_at, kept = True, None, None
        if not self.problem:
            try:
                limit = None if self._settings.folder else MAX_BYTES_IN_MEMORY
                kept = self._state.capture(limit, if_changed=before.has_values and generators == before.generators)
            except NotStorableError as error:
                self._give_up(self._files, error)
        after = replace(kept or before, generators=generators, since=before.since)
        if after.since is None and self._carries_over(before, after):
            after = replace(after, since=sum(self.step))  # an evaluation leaves it to the next round
        if after.has_values and not before.has_values and not self._settings.is_dropped:
            _log.info("the trainer keeps %s", shortened([*after.changed, *after.removed], 10))
        is_member_training = self._settings.job_digest and is_training(self.step)
        if is_member_training and self._has_drawn(before, after) and self._profile.is_first_warning(PUBLIC_NUMBERS):
            _log.warning(PUBLIC_NUMBERS)
        self._unwritten = after if kept is not None and after != before else None
        self._current = replace(after, values=b"")

    def _carries_over(self, before: Kept, after: Kept) -> bool:
        """Return whether later steps may depend on this one. A generator that a training seeds does not count."""
        if self._settings.is_private:
            return is_training(self.step) and (self._settings.is_declared or isinstance(self._trainer, Stateful))
        if self.problem or after.has_values or stores_itself(self._trainer):
            return True
        return is_training(self.step) and (self._settings.is_declared or self._has_drawn(before, after))

    def _has_drawn(self, before: Kept, after: Kept) -> bool:
        """Return whether the step has continued a global generator, instead of seeding it."""
        changed = {name for name, state in after.generators.items() if state != before.generators.get(name)}
        return bool(changed - self._seeded())

    def _give_up(self, files: StateFiles, problem: Exception) -> None:
        self.problem = type(problem)(str(problem))  # without the frames, which hold the state
        with suppress(DataError):
            files.clear()  # a new process would take an outdated state for the current one
        if self._profile.is_first_warning("storage"):
            text = "the trainer's state stays in memory, where a restart loses it: %s (client %d)"
            _log.warning(text, self._explained(problem), self._index)

    @staticmethod
    def _explained(problem: Exception) -> str:
        return f"the attribute {problem}" if type(problem) is NotStorableError else str(problem)
