"""The only user of sums, spool and folder: performs one step at a time, in the order of the calls.

Steps run in a thread, except those on the sums of a small model, which take less time than the switch to it. Called on
the event loop only.
"""

import asyncio
import platform
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Final, TypeVar

import numpy as np

from fedjob_aggregator.aggregation.accumulator import SMALL_MODEL_BYTES, KernelChoice
from fedjob_aggregator.aggregation.budget import ClientBudget
from fedjob_aggregator.aggregation.elements import MaskedUpload, VerifiedSum, VerifiedUpload
from fedjob_aggregator.aggregation.folding import Folding
from fedjob_aggregator.aggregation.next_model import UnusableModelError, initial_data
from fedjob_aggregator.aggregation.spooling import Spooling
from fedjob_aggregator.aggregation.strategy_loader import load_for_round
from fedjob_aggregator.aggregation.summing import Summing
from fedjob_aggregator.rounds.machine import AddSum, Attempt, Fold, weight
from fedjob_aggregator.rounds.views import make_record
from fedjob_aggregator.storage.checkpoints import CheckpointStore, inheritable
from fedjob_protocol.aggregator_api import CheckpointInfo, RoundRecord, RoundSpec
from fedjob_protocol.description import description_of
from fedjob_protocol.privacy.masks import MasksError
from fedjob_protocol.privacy.settings import PrivacyUnit, differential
from fedjob_protocol.routes import __version__
from fedjob_protocol.strategies.newton import Newton
from fedjob_protocol.strategies.strategy import RobustStrategy, Strategy

FINGERPRINT: Final = {
    "aggregator": __version__,
    "python": platform.python_version(),
    "numpy": np.__version__,
    "machine": platform.machine(),
}
"""Versions that the bits of a result may depend on."""

T = TypeVar("T")


class Writer:
    """Performs folds and commits. Errors are raised when the returned future is awaited."""

    def __init__(self, store: CheckpointStore, kernels: KernelChoice, *, wall_clock: Callable[[], datetime]) -> None:
        self._store = store
        self._kernels = kernels
        self._wall_clock = wall_clock
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="writer")
        self._updates: Folding | Spooling | Summing | None = None
        self._initial: VerifiedUpload | None = None
        self.budget = ClientBudget(store)
        self._is_final: bool | None = False
        """Whether the sums are unmasked and have their noise; ``None`` if that has failed halfway."""
        self._num_waiting = 0
        """Steps that the thread has not finished."""

    def start_attempt(self, spec: RoundSpec) -> "asyncio.Future[None]":
        """Start without updates.

        Raises:
            MemoryError: There is no memory for the sums.
            OSError: There is no disk space for the spool.
        """
        self._drop_initial()
        strategy = load_for_round(spec)
        return self._sum(lambda: self._reset(strategy, spec))

    def fold(self, upload: VerifiedUpload, fold: Fold) -> "asyncio.Future[None]":
        """Add an update; in round 0, keep it as the initial model.

        Raises:
            OSError: It cannot be read or stored; the attempt is lost.
        """
        if fold.round == 0:
            self._initial = upload
            return self.perform(lambda: None)
        return self._sum(lambda: self._add(upload, fold))

    def add_sum(self, upload: VerifiedSum, command: AddSum) -> "asyncio.Future[None]":
        """Add a partial sum.

        Raises:
            OSError: It cannot be read; the attempt is lost.
        """

        def add() -> None:
            assert isinstance(self._updates, Folding)
            self._updates.add_sum(upload, weight=command.weight)

        return self._sum(add)

    def add_masked(self, upload: MaskedUpload) -> "asyncio.Future[None]":
        """Add the masked input of a party.

        Raises:
            OSError: It cannot be read; the attempt is lost.
        """

        def add() -> None:
            assert isinstance(self._updates, Folding | Summing)
            self._updates.add_masked(upload)

        return self._sum(add)

    def commit(self, attempt: Attempt, *, term: int | None = None) -> "asyncio.Future[RoundRecord]":
        """Write the next checkpoint and its record; ``term`` as for `CheckpointStore.commit`.

        Raises:
            OSError: The storage failed; may be tried again.
            FedJobError: The model cannot be committed.
        """
        return self.perform(lambda: self._commit(attempt, term))

    def perform(self, action: Callable[[], T]) -> "asyncio.Future[T]":
        """Run a function on the folder in the writer's thread, after all earlier steps."""
        self._num_waiting += 1
        future = asyncio.get_running_loop().run_in_executor(self._thread, action)
        future.add_done_callback(self._finished)
        return future

    def end_round(self) -> None:
        """Free the resources that are not needed after a round."""
        self._drop_initial()
        _ = self._sum(self._drop_spool)

    def stop(self) -> None:
        """Start nothing further; the current step continues."""
        self._thread.shutdown(wait=False, cancel_futures=True)
        if self._updates is not None:
            self._updates.stop()

    def _finished(self, _future: object) -> None:
        self._num_waiting -= 1

    def _sum(self, action: Callable[[], None]) -> "asyncio.Future[None]":
        """Run a step on the sums: at once if it is short and no other step is waiting."""
        tensors = self._store.tensors
        is_large = tensors is not None and 4 * tensors.elements >= SMALL_MODEL_BYTES
        if self._num_waiting or is_large or isinstance(self._updates, Summing):
            return self.perform(action)
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        try:
            action()
            done.set_result(None)
        except (OSError, MemoryError) as error:
            done.set_exception(error)
        return done

    def _drop_initial(self) -> None:
        if self._initial is not None:
            self._initial.staged.close()
            self._initial = None

    # In the thread, or on the event loop while the thread is idle

    def _reset(self, strategy: Strategy | Newton, spec: RoundSpec) -> None:
        self._is_final = False
        tensors = self._store.tensors
        if tensors is None:
            return
        if isinstance(strategy, Newton):
            self._drop()
            self._updates = Summing(self._store, strategy)
            return
        if isinstance(strategy, RobustStrategy):
            self._drop()
            self._updates = Spooling(self._store, tensors, strategy)
            return
        if not isinstance(self._updates, Folding) or self._updates.schema != tensors:
            self._drop()
            self._updates = Folding(self._store, tensors, self._kernels)
        self._updates.start(strategy, spec.scale_bits, differential(spec.privacy, PrivacyUnit.CLIENT))

    def _add(self, upload: VerifiedUpload, fold: Fold) -> None:
        assert self._updates is not None
        self._updates.add(upload, client=fold.client, weight=fold.weight)

    def _drop_spool(self) -> None:
        if isinstance(self._updates, Spooling):  # the memory of sums is used again
            self._drop()

    def _drop(self) -> None:
        if self._updates is not None:
            self._updates.stop()
            self._updates = None

    def _finalise(self, attempt: Attempt) -> None:
        """Unmask the sums and add the noise. A commit that is tried again must not repeat them."""
        if self._is_final is None:
            raise UnusableModelError("the sums were lost while they were unmasked, or got their noise")
        if self._is_final or not isinstance(self._updates, Folding | Summing):
            return
        self._is_final = None
        if attempt.parties is not None:
            total = sum(weight(attempt.spec, update.examples) for update in attempt.folded.values())
            try:
                self._updates.unmask(attempt.parties.seeds, weight=total)
            except MasksError as error:
                raise UnusableModelError(str(error)) from error
        if isinstance(self._updates, Folding):
            self._updates.add_noise(attempt.spec.clients_per_round)
        self._is_final = True

    def _commit(self, attempt: Attempt, term: int | None) -> RoundRecord:
        started = time.monotonic()

        def record(info: CheckpointInfo) -> RoundRecord:
            return make_record(
                attempt,
                info,
                committed_at=self._wall_clock(),
                commit_seconds=time.monotonic() - started,
                fingerprint=FINGERPRINT,
                judgements=[] if self._updates is None or attempt.round == 0 else self._updates.judgements,
                fit=self._updates.fit if isinstance(self._updates, Summing) else None,
                description=description_of(self._initial.header.metadata) if self._initial else None,
                spending=self.budget.spending(attempt.spec, attempt.round, attempt.folded),
            )

        tensors, wanted = self._store.tensors, attempt.spec.base
        if tensors is None:
            assert self._initial is not None
            data, extra = initial_data(self._initial), inheritable(self._initial.header.metadata)
            return self._store.commit(attempt.round, self._initial.header.schema, data, record, term=term, extra=extra)
        assert wanted is not None
        base = self._store.find(str(wanted.round))
        assert base is not None
        assert base.digest == wanted.digest
        assert self._updates is not None
        self._finalise(attempt)
        data, state = self._updates.next_model(attempt.round, base)
        extra = self._updates.metadata if isinstance(self._updates, Summing) else {}
        return self._store.commit(
            attempt.round, tensors, data, record, term=term, state=state, base=wanted, extra=extra
        )
