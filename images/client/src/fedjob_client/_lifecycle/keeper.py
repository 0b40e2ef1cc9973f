"""Give each step of a client the state that the step before it has left, whichever process has run that one.

The state includes the global random generators. Each loaded job has one `StateKeeper`, and uses it for every call of
its trainer::

    keeper.begin(step)        # restores the state; if this returns false, `create` makes a new trainer
    with keeper.running():    # stores the state, unless the block raises
        ...
    keeper.end()

A repeated step thus starts where its first run did. A step whose state cannot be stored fails, so no update leaves a
client that could not continue after it.

The `TrainerProfile` has what the process knows of the trainer's class.
"""

import logging
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from fedjob_client._adapter import adapter_of
from fedjob_client._lifecycle.attributes import seeds_each_training
from fedjob_client._lifecycle.generators import States, current_states, moved_states, set_states
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.rates import check_origins, check_rates, rate_origins, rates_in
from fedjob_client._lifecycle.state_files import (
    INITIAL_STEP,
    NOTHING,
    REMEDY,
    Kept,
    StateFiles,
    StatesInMemory,
    Step,
    is_evaluation,
    is_training,
)
from fedjob_client._lifecycle.stateless import Stateless, not_kept
from fedjob_client._lifecycle.states import ExplicitState, InferredState, TrainerState
from fedjob_client._lifecycle.transforms import MONAI, Reference, Transforms, seeding_transforms
from fedjob_client._reproducibility import nondeterminism
from fedjob_client._training.personal import Store
from fedjob_client._training.wrappers import inner_trainer
from fedjob_client.errors import DataError, StateError, one_line
from fedjob_client.randomness import privacy_source
from fedjob_client.trainer import Stateful, Trainer
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import StateMark

WRITE_PAUSES: Final = (0.1, 0.4, 1.5, 3.0, 5.0, 10.0, 10.0)
"""Seconds between the tries to write a state. After the last, the step fails, and the job repeats its training."""
PUBLIC_NUMBERS: Final = (
    "the trainer draws from global random generators, which the server can predict from the job's seed; if that is "
    "noise for privacy, call fedjob_client.randomness.mark_private in its constructor"
)

_LOST: Final = f"it lacks the state that its last training has left; restore its state directory or claim, or {REMEDY}"

_log = logging.getLogger(__name__)


class LostError(StateError):
    """A client is to evaluate without the state of its last training."""

    reason = Reason.STATE_LOST


@dataclass(frozen=True, slots=True, kw_only=True)
class StateSettings:
    """Where and how one client's state is stored."""

    folder: Path | None = None
    """The folder of the state files; ``None`` keeps the states in memory."""
    is_temporary: bool = False
    """The client's pod has no volume. A step that leaves a state then fails."""
    has_values: bool = True
    """False for an evaluator without a volume, whose attributes stay in its trainer."""
    is_dropped: bool = False
    """Each call has a new trainer, as on a host."""
    is_declared: bool = False
    """The job has personal layers, or an algorithm with memory. Both have files of their own."""
    layers: Store | None = None
    """The personal layers, which a training stores before its update is checked."""
    is_private: bool = False
    """The job has differential privacy, so it must not learn whether the data have changed an attribute."""
    job_digest: str = ""
    """A member's digest of trainer, data and privacy. A state that was stored under another one is not used."""
    is_approved: bool = False
    """The folder belongs to one job that a site has approved. Its state then holds even if the site moves its data."""
    stateless: Stateless | None = None
    """Set if the job declares that there is no state. A step that leaves one then fails."""

    @property
    def required_digest(self) -> str | None:
        """The digest that a stored file must have; ``None`` accepts all."""
        return None if self.is_approved else self.job_digest


@dataclass(frozen=True, slots=True, kw_only=True)
class StateSummary:
    """A client's state after a step."""

    since: int | None = None
    """The round in which it began; ``None`` without state, or if the job must not learn of it."""
    rounds: tuple[int, int] = (0, 0)
    """The last round whose training has changed the state, as of the step's start and as of its end."""
    names: tuple[str, ...] = ()
    """The attributes that are kept, or the keys of the ``state_dict``."""


class StateKeeper:
    """Creates one client's trainers, restores their state before a step, and stores it afterwards."""

    def __init__(self, index: int, profile: TrainerProfile, settings: StateSettings) -> None:
        self._index = index
        self.profile = profile
        self.settings = settings
        self._memory: dict[Step, Kept] = {}
        """The stored states of a client without a folder."""
        self._seeded: Callable[[], set[str]] = set
        """Returns the global generators that the trainer has seeded in the current step."""
        self._secret_generators: States = {}
        """Those with which the last step began, if they were secret. They stay in memory."""
        self._is_repeating = False
        self.step: Step | None = None
        """The step of the current call; ``None`` if it only reads."""
        self.release()

    def release(self) -> None:
        """Forget the trainer, so that its memory is freed."""
        self._trainer: Any = None
        self._state: TrainerState | None = None
        """Captures and restores the trainer's state; ``None`` until its first step."""
        self._files: StateFiles | None = None
        """The stored states as the current step sees them; ``None`` between steps."""
        self._stored_at: Step | None = None
        """The step whose stored state the trainer has, unless it `_is_dirty`."""
        self._is_dirty = False
        """True from the start of a step until its state is stored."""
        self._current = NOTHING
        """The trainer's state, without the values."""
        self._is_captured = False
        """True once the state has been taken out of the trainer in the latest step."""
        self._unwritten: Kept | None = None
        """The captured state that `store` has to write; ``None`` if the step has changed nothing."""
        self._first_generators: States = {}
        """The global random generators as the constructor has left them."""
        self._first_transforms = self.profile.first_states.after_import.transforms
        """Likewise the random transforms of MONAI that the trainer's own state does not cover."""
        self._step_transforms = Transforms()
        """The same transforms as the current step has found them."""
        self._first_rates: dict[str, float] = {}
        """The learning rates as the constructor has left them."""
        self._found_round = 0
        """`Kept.trained` of the state that the latest step has started from."""

    @property
    def since(self) -> int | None:
        """The round in which the state began, as far as it is known before the current step ends."""
        return self._current.since

    @property
    def is_disposable(self) -> bool:
        """True if nothing is lost with this object and its trainer."""
        if self.settings.folder is not None or self.settings.stateless:
            return True
        if not self.profile.keeps_nothing or self.settings.is_declared:
            return False
        return not self._has_own_state

    def create(self, make: Callable[[], Trainer]) -> Trainer:
        """Create the trainer; within a step, with the state that the step starts from.

        Raises:
            ClientError: The constructor failed, or the state is damaged or does not fit.
        """
        profile = self.profile
        self.release()
        trainer = make()
        profile.keeps_nothing = adapter_of(inner_trainer(trainer)).keeps_nothing
        # Without a `state_dict`, the state is inferred from the attributes that a step changes.
        is_inferred = not (profile.keeps_nothing or isinstance(inner_trainer(trainer), Stateful))
        is_hosted_step = self.settings.is_dropped and self.step is not None
        is_studied = profile.unstable is not None
        if is_hosted_step and is_inferred and not is_studied:
            # Construct it three times. The second trainer shows which objects all trainers share, and the third
            # which attributes differ each time.
            profile.study(inner_trainer(trainer))
            del trainer
            second = profile.study(inner_trainer(make()))
            trainer = make()
            profile.unstable = frozenset(profile.snapshot(inner_trainer(trainer)).differences(second))
        self._trainer = inner_trainer(trainer)
        if self._uses_generators(self.step):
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
        has_begun = self._files is not None
        if step is None or self._trainer is None or has_begun:
            return True
        files = self._files_for(step)
        if not self._has_state_of(files.previous):
            is_restored = self._restore(files)
            if not is_restored:
                return False
        self._found_round = self._current.trained
        self._files = files
        self._is_dirty = True
        self._is_captured = False
        self._set_generators(step)
        return True

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the trainer's code, and store the state unless that raises."""
        with self._undoing_layers():
            if self.step is None or self.profile.keeps_nothing:
                yield
                self.store()
                return
            first_states = self.profile.first_states
            seeding = first_states.seeding(self._index, self.step)
            if isinstance(self._state, InferredState):
                seeding.owner = self._trainer
            stored = self._current.generators.get(MONAI, {})
            with seeding_transforms(seeding, self._first_transforms, stored, is_secret=first_states.is_secret) as found:
                self._step_transforms = found
                with first_states.watching(self._index) as seeded:
                    self._seeded = seeded
                    yield
                self.store()

    @contextmanager
    def _undoing_layers(self) -> Iterator[None]:
        """Remove the personal layers that a failing block has stored.

        Those that were there before stay, since the update of an earlier attempt at this round may have counted.
        """
        layers = {} if self.settings.layers is None else self.settings.layers
        before = set(iter(layers))
        try:
            yield
        except BaseException:
            for round_number in set(layers) - before:
                del layers[round_number]
            raise

    @property
    def can_repeat(self) -> bool:
        """True if a right trainer gives the same update again within `repeating`."""
        has_secret_transforms = self.profile.first_states.is_secret and "monai" in sys.modules
        return not (privacy_source() or nondeterminism.causes() or has_secret_transforms)

    @contextmanager
    def repeating(self) -> Iterator[None]:
        """Give repetitions of the last step its secret random numbers. Only one of their updates may be sent."""
        self._is_repeating = True
        try:
            yield
        finally:
            self._is_repeating = False

    def end(self) -> None:
        """End a call, however it went."""
        self.step = None
        self._files = None
        self._unwritten = None

    def summary(self) -> StateSummary:
        """Describe the state. Within a step, the trainer must have done its work."""
        self._capture()
        current = self._current
        names = (*current.changed, *current.removed)
        return StateSummary(since=current.since, rounds=(self._found_round, current.trained), names=names)

    def check(self, mark: StateMark) -> None:
        """Raise `LostError` unless the current step starts from the state that the job knows of, or a later one."""
        since, changed = mark
        is_old_copy = self._found_round < changed and not self.settings.is_private  # that round depends on the data
        if self._current.since != since or is_old_copy:
            raise LostError(_LOST, _LOST)

    def store(self) -> None:
        """Store the state that the step leaves; raise `ClientError` if that is not possible."""
        files = self._files
        if files is None or files.only_reads:
            return
        self._capture()
        self._stored_at = self._write(files)
        self._is_dirty = False

    def _write(self, files: StateFiles) -> Step | None:
        """Wait for a disk that fails, since it may soon have room again. A host waits for only one of its clients."""
        pauses = [] if self.profile.has_failed_write else list(WRITE_PAUSES)
        while True:
            try:
                step = files.leave(self._unwritten)
            except DataError as error:
                self.profile.has_failed_write = True
                if not pauses:
                    raise
                _log.warning("retrying in %g s: %s", pauses[0], error)
                time.sleep(pauses.pop(0))
            else:
                self.profile.has_failed_write = False
                return step

    def construct(self, make: Callable[[], Trainer]) -> Trainer:
        """Call a constructor with the client's first generators. The argument of `create` does so for a new trainer."""
        if self.profile.keeps_nothing:
            return make()
        self.profile.free_memory()
        first_states = self.profile.first_states
        first_states.reset(self._index)
        seeding = first_states.seeding(self._index)
        imported = first_states.after_import.transforms
        with (
            seeding_transforms(seeding, imported, {}, is_secret=first_states.is_secret),
            first_states.watching(self._index),
        ):
            trainer = make()
            uncovered = self._outside_state(inner_trainer(trainer), seeding.seeded)
            self._first_transforms = Transforms([*imported.references, *uncovered])
        return trainer

    def _outside_state(self, trainer: Any, seeded: Sequence[Reference]) -> Sequence[Reference]:
        """Blank out those of a constructor's transforms that an inferred state covers; the others keep their number."""
        if not seeded or isinstance(trainer, Stateful):
            return seeded
        if not self.settings.is_dropped:  # a host finds them with its first trainer
            self.profile.find_globals(trainer)
        snapshot = self.profile.snapshot(trainer)
        covered = set(map(id, snapshot.objects())) - set(map(id, snapshot.shared_objects()))
        return [_gone if id(reference()) in covered else reference for reference in seeded]

    @property
    def _has_own_state(self) -> bool:
        """True if a Flower app has stored a ``context.state``."""
        has_own_state = adapter_of(self._trainer).has_own_state
        return has_own_state is not None and has_own_state()

    @property
    def _has_other_files(self) -> bool:
        """True if a training stores something beside the state file, such as personal layers."""
        return self.settings.is_declared or self._has_own_state

    @property
    def _may_have_state(self) -> bool:
        is_flower_app = adapter_of(self._trainer).has_own_state is not None
        return self.settings.is_declared or is_flower_app or not self.profile.keeps_nothing

    def _files_for(self, step: Step) -> StateFiles:
        settings = self.settings
        if settings.folder and self._may_have_state:
            return StateFiles(settings.folder, step, settings.required_digest)
        return StatesInMemory(self._memory, step)

    def _has_state_of(self, step: Step | None) -> bool:
        """Return whether the trainer is still as a step has left it."""
        return self._state is not None and not self._is_dirty and self._stored_at == step

    def _restore(self, files: StateFiles) -> bool:
        """Give the trainer the state that the step starts from; return false if that takes a new trainer."""
        kept = files.kept
        transforms = Transforms(self._first_transforms.references)
        try:
            if self._state is None:
                self._state = self._new_state()
                self._first_rates = {} if self.profile.keeps_nothing else rates_in(self._trainer)
                self._state.restore(kept)
                check_rates(kept.rates, self._first_rates, self._trainer)
                check_origins(kept.rate_origins, self.profile.code, self._trainer)
            elif not self._state.rewind(kept, is_last_capture=files.previous == self._stored_at):
                return False
        except MemoryError:
            raise
        except Exception as error:
            raise files.unfit(one_line(error)) from error
        generators = moved_states(kept.generators, kept.device, self._state.device)
        if loaded := transforms.changed():  # by the trainer's own `load_state_dict`
            generators = generators | {MONAI: loaded | generators.get(MONAI, {})}
        self._current = replace(kept, values=b"", generators=generators)
        self._stored_at = files.previous
        return True

    def _new_state(self) -> TrainerState:
        if self.profile.keeps_nothing or not self.settings.has_values:
            return TrainerState()
        if isinstance(self._trainer, Stateful):
            return ExplicitState(self._trainer, self.profile)
        return InferredState(self._trainer, self.profile, is_dropped=self.settings.is_dropped)

    def _uses_generators(self, step: Step | None) -> bool:
        """Return whether a step may depend on the states in which it finds the global generators."""
        if self.profile.keeps_nothing:
            return False
        return not (is_training(step) and seeds_each_training(self._trainer))

    def _set_generators(self, step: Step) -> None:
        """Set the global generators for a step: to secret states, to a seed of the round, or as they were left."""
        if not self._uses_generators(step):
            return
        first_states = self.profile.first_states
        if step != INITIAL_STEP and first_states.is_secret and self._is_repeating:
            set_states(self._secret_generators)
        elif step != INITIAL_STEP and first_states.is_secret:
            first_states.scramble()
            self._secret_generators = current_states()
        elif step != INITIAL_STEP and seeds_each_training(self._trainer):
            round_number, _ = step
            first_states.seed(self._index, round_number)
        else:
            set_states(self._first_generators | self._current.generators)

    def _changed_generators(self) -> States:
        """Return the generators that the next step continues. Secret states must not reach the disk."""
        if self.profile.keeps_nothing or self.profile.first_states.is_secret:
            return {}
        states = {} if seeds_each_training(self._trainer) else current_states()
        changed = {name: state for name, state in states.items() if state != self._first_generators.get(name)}
        if transforms := self._first_transforms.changed():
            changed[MONAI] = transforms
        return changed

    def _capture(self) -> None:
        """Take the state out of the trainer, once in a step, and note whether it has to be written."""
        if self._is_captured or self._files is None or self._state is None or self.step is None:
            return
        round_number, _ = self.step
        before = self._current
        generators = self._changed_generators()
        self._is_captured = True
        self._stored_at = None

        may_need_file = is_training(self.step) and (before.since is None or self._has_other_files)
        may_keep_file = before.has_values and generators == before.generators and not may_need_file
        captured = self._state.capture(if_changed=may_keep_file)  # `None` if it is unchanged

        after = replace(captured or before, generators=generators, since=before.since, trained=before.trained)
        if after.has_values or "cuda" in generators:
            after = replace(after, device=self._state.device, rates=self._first_rates)
        if self._needs_values(after) and not after.is_explicit:
            profile = self.profile
            origins = rate_origins(
                self._trainer, self._first_rates, before.rate_origins, profile.code, profile.job_rate
            )
            after = replace(after, rate_origins=origins)
        if self.settings.stateless:
            self._check_stateless(self.settings.stateless, before, after)
        elif after.since is None and self._carries_over(before, after):
            if self.settings.is_temporary:
                raise not_kept([*after.changed, *after.removed])
            # An evaluation ends its round, so a state that it leaves first affects the next one.
            first_round = round_number + 1 if is_evaluation(self.step) else round_number
            after = replace(after, since=first_round)
        self._log_changes(before, after)
        has_changed = captured is not None and after != before
        if is_training(self.step) and (has_changed or self._has_other_files):
            after = replace(after, trained=round_number)
            has_changed = True
        self._unwritten = after if has_changed else None
        self._current = replace(after, values=b"")

    def _check_stateless(self, declaration: Stateless, before: Kept, after: Kept) -> None:
        names = [*after.changed, *after.removed] if self._needs_values(after) else []
        declaration.check(
            names=["context.state"] if self._has_own_state else names,
            has_drawn=is_training(self.step) and self._has_drawn(before, after),
        )

    def _log_changes(self, before: Kept, after: Kept) -> None:
        if after.has_values and not before.has_values and not self.settings.is_dropped:
            _log.info("the trainer keeps %s", shortened([*after.changed, *after.removed], 10))
        is_member = bool(self.settings.job_digest)
        draws_predictably = is_member and is_training(self.step) and self._has_drawn(before, after)
        if draws_predictably and self.profile.is_first_warning(PUBLIC_NUMBERS):
            _log.warning(PUBLIC_NUMBERS)

    def _carries_over(self, before: Kept, after: Kept) -> bool:
        """Return whether later steps may depend on this one. A generator that a training seeds does not count."""
        settings = self.settings
        if settings.is_private and not settings.is_temporary:  # the answer is sent, so it must not depend on the data
            return is_training(self.step) and self._may_have_state
        if self._needs_values(after) or self._has_own_state:
            return True
        return is_training(self.step) and (settings.is_declared or self._has_drawn(before, after))

    def _needs_values(self, after: Kept) -> bool:
        return after.has_values and not (self._state and self._state.is_dispensable)

    def _has_drawn(self, before: Kept, after: Kept) -> bool:
        """Return whether the step has continued a global generator, instead of seeding it."""
        changed = {name for name, state in after.generators.items() if state != before.generators.get(name)}
        if not self._step_transforms.have_continued():
            changed.discard(MONAI)
        return bool(changed - self._seeded())


def _gone() -> None:
    """Act as the weak reference of an object that no longer exists."""
