"""Change the aggregator's sums and files: one action at a time, in the order of the calls.

Actions run in a thread, except those on the sums of a small model, which take less time than the switch to it. Called
on the event loop only.

The service hands it the commands of the round state machine: start an attempt, fold an upload into the sums, commit. A
step is the algorithm's work in one round.
"""

import asyncio
import platform
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Final, TypeVar

import numpy as np

from fedjob_aggregator._aggregation.accumulator import SMALL_MODEL_BYTES, KernelChoice
from fedjob_aggregator._aggregation.agreement import agreed
from fedjob_aggregator._aggregation.budget import ClientBudget
from fedjob_aggregator._aggregation.downloads import Downloads
from fedjob_aggregator._aggregation.elements import Base, MaskedUpload, VerifiedSum, VerifiedUpload
from fedjob_aggregator._aggregation.folding import WeightedSums
from fedjob_aggregator._aggregation.next_model import files_of, initial_data, step_from
from fedjob_aggregator._aggregation.own_class import OwnClass
from fedjob_aggregator._aggregation.query_totals import QueryTotal
from fedjob_aggregator._aggregation.round_warnings import is_zero_total, largest_cut, negative_variances
from fedjob_aggregator._aggregation.spooling import Spool
from fedjob_aggregator._aggregation.strategy_loader import load_for_round
from fedjob_aggregator._aggregation.totals import AttemptTotals
from fedjob_aggregator._rounds.events import AddSum, Fold
from fedjob_aggregator._rounds.state import Attempt, weight
from fedjob_aggregator._rounds.views import make_record
from fedjob_aggregator._storage.checkpoints import CheckpointStore, inheritable
from fedjob_aggregator._storage.provenance_history import ProvenanceHistory
from fedjob_aggregator._storage.state_history import StateHistory
from fedjob_aggregator._storage.steps import keep_step
from fedjob_protocol._codes.errors import ErrorCode, Refusal, shortened
from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._numerics.grid import GRID_KEY
from fedjob_protocol._numerics.halves import Halves, halves_among
from fedjob_protocol._numerics.rounded_step import StepHeader, halves_as_letters
from fedjob_protocol._numerics.tensor_description import ModelDescription, description_of, never_rounded
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._registry.workloads import part_of_tables
from fedjob_protocol._statistics.workload import WorkloadStatistics
from fedjob_protocol._steps.averaging import Averaging, as_algorithm
from fedjob_protocol._steps.holding_back import RoundedStep
from fedjob_protocol._steps.lazy_arrays import Tensors
from fedjob_protocol._steps.shared_grids import first_grids
from fedjob_protocol._steps.step import NextCheckpoint, RoundStep
from fedjob_protocol.aggregator_api import CheckpointInfo, ModelReference, RoundRecord, RoundSpec, TrainingReport
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, Query
from fedjob_protocol.strategies.strategy import Strategy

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

    def __init__(
        self,
        store: CheckpointStore,
        kernels: KernelChoice,
        *,
        wall_clock: Callable[[], datetime],
        own_class: OwnClass | None = None,
    ) -> None:
        self._store = store
        self._kernels = kernels
        self._wall_clock = wall_clock
        self._thread = ThreadPoolExecutor(max_workers=1, thread_name_prefix="writer")
        self._step: RoundStep | None = None
        self._totals: AttemptTotals | None = None
        self._initial: VerifiedUpload | None = None
        """The upload of round 0, which stays open until that has ended."""
        self.downloads = Downloads(store, kernels)
        self.own_class = own_class
        self._states = StateHistory()
        self._provenance = ProvenanceHistory()
        self.budget = ClientBudget(store)
        self._num_waiting = 0
        """Actions that the thread has not finished."""

    def next_step(self, spec: RoundSpec, strategy: Strategy | Algorithm) -> RoundStep | None:
        """Return the algorithm's step from a round's base; ``None`` if there is no such model, as in round 0.

        Raises:
            Refusal: ``bad-request``: the algorithm cannot take it; ``storage-full``: the base cannot be read;
                ``wrong-base``: the newest checkpoint is damaged.
        """
        if self._store.damage:
            raise Refusal(ErrorCode.WRONG_BASE, self._store.damage.problem)
        base = self._store.find(str(spec.base.round)) if spec.base else None
        try:
            return step_from(self._store, as_algorithm(strategy), self._store.last_round + 1, base) if base else None
        except AlgorithmError as error:
            raise Refusal(ErrorCode.BAD_REQUEST, str(error)) from error
        except OSError as error:
            raise Refusal(ErrorCode.STORAGE_FULL, f"the checkpoint cannot be read: {error}") from error

    def base_of(self, spec: RoundSpec, step: RoundStep) -> Base | None:
        """Return the base of a round in which clients may upload weights of 16 bits."""
        halves = self.downloads.halves
        if not halves or spec.base is None or step.algorithm.traits.has_site_code:
            return None
        digest = spec.base.digest
        largest = self.downloads.largest_half(digest)
        model = Tensors.of(step.state.model)
        return Base(digest=digest, model=model, halves=halves, largest_half=largest, kernels=self._kernels)

    def start_attempt(self, spec: RoundSpec, step: RoundStep | None = None) -> "asyncio.Future[None]":
        """Start without updates.

        Raises:
            MemoryError: There is no memory for the sums.
            OSError: There is no disk space for the spool.
        """
        self._release_initial()
        step = step or self.next_step(spec, load_for_round(spec, self.own_class))
        return self._perform_on_sums(lambda: self._reset(step, spec))

    def fold(self, upload: VerifiedUpload, fold: Fold) -> "asyncio.Future[None]":
        """Add an update; in round 0, keep it as the initial model.

        Raises:
            OSError: It cannot be read or stored; the attempt is lost.
        """
        if fold.round == 0:
            upload.staged.is_held = True
            self._initial = upload
            return self.perform(lambda: None)  # done once the earlier actions are
        return self._perform_on_sums(lambda: self._add(upload, fold))

    def add_sum(self, upload: VerifiedSum, command: AddSum) -> "asyncio.Future[None]":
        """Add a partial sum.

        Raises:
            OSError: It cannot be read; the attempt is lost.
        """

        def add() -> None:
            assert self._totals is not None
            self._totals.add_sum(upload, weight=command.weight)

        return self._perform_on_sums(add)

    def add_masked(self, upload: MaskedUpload) -> "asyncio.Future[None]":
        """Add the masked input of a party.

        Raises:
            OSError: It cannot be read; the attempt is lost.
        """

        def add() -> None:
            assert self._totals is not None
            self._totals.add_masked(upload)

        return self._perform_on_sums(add)

    def next_query(self, last: QueryTotal | None) -> "asyncio.Future[Query | None]":
        """Return the attempt's first query, or the one after a total; ``None`` at their end.

        Raises:
            AlgorithmError: The algorithm has failed.
            OSError: The state cannot be read; the attempt is lost.
        """

        def ask() -> Query | None:
            assert self._step is not None
            return self._step.next_query(last.total() if last else None)

        return self.perform(ask)

    def commit(self, attempt: Attempt, *, term: int | None = None) -> "asyncio.Future[RoundRecord]":
        """Write the next checkpoint and its record; ``term`` as for `CheckpointStore.commit`.

        Raises:
            OSError: The storage failed; may be tried again.
            FedJobError: The model cannot be committed.
        """
        return self.perform(lambda: self._commit(attempt, term))

    def perform(self, action: Callable[[], T]) -> "asyncio.Future[T]":
        """Run a function on the folder in the writer's thread, after all earlier actions."""
        self._num_waiting += 1
        future = asyncio.get_running_loop().run_in_executor(self._thread, action)
        future.add_done_callback(self._finished)
        return future

    def end_round(self) -> None:
        """Free the resources that are not needed after a round."""
        self._release_initial()
        _ = self._perform_on_sums(self._drop_updates)

    def stop(self) -> None:
        """Start nothing further; the current action continues."""
        self._thread.shutdown(wait=False, cancel_futures=True)
        if self._totals is not None:
            self._totals.updates.stop()

    def _finished(self, _future: object) -> None:
        self._num_waiting -= 1

    def _perform_on_sums(self, action: Callable[[], None]) -> "asyncio.Future[None]":
        """Run an action on the sums: at once if it is short and no other one is waiting."""
        tensors = self._store.tensors
        is_large = tensors is not None and 4 * tensors.elements >= SMALL_MODEL_BYTES
        has_site_code = self._step is not None and self._step.algorithm.traits.has_site_code  # its sums may be any size
        if self._num_waiting or is_large or has_site_code:
            return self.perform(action)
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        try:
            action()
            done.set_result(None)
        except (OSError, MemoryError) as error:
            done.set_exception(error)
        return done

    def _release_initial(self) -> None:
        """Close the upload of round 0, once no action reads it."""
        initial = self._initial
        self._initial = None
        if initial is not None:
            self.perform(lambda: None).add_done_callback(lambda _: initial.staged.close())

    # In the thread, or on the event loop while the thread is idle

    def _reset(self, step: RoundStep | None, spec: RoundSpec) -> None:
        """Prepare empty totals, in the memory of the last round's sums if their tensors are the same."""
        self._step = step
        if step is None:
            return
        layout = step.layout
        sums = self._totals.updates if self._totals else None
        if layout.keeps_updates:
            self._drop()
            self._totals = AttemptTotals(layout, Spool(self._store.staging_folder, layout.weighted))
            return
        if not isinstance(sums, WeightedSums) or sums.schema != layout.weighted:
            self._drop()
            sums = WeightedSums(layout.weighted, self._kernels)
        clip_norm = step.algorithm.strategy.clip_norm if isinstance(step.algorithm, Averaging) else None
        sums.reset(spec.scale_bits, clip_norm, differential(spec.privacy, PrivacyUnit.CLIENT))
        self._totals = AttemptTotals(layout, sums)

    def _add(self, upload: VerifiedUpload, fold: Fold) -> None:
        assert self._totals is not None
        self._totals.add(upload, client=fold.client, weight=fold.weight)

    def _drop_updates(self) -> None:
        if self._totals and not isinstance(self._totals.updates, WeightedSums):  # the next round reuses their memory
            self._drop()

    def _drop(self) -> None:
        if self._totals is not None:
            self._totals.updates.stop()
            self._totals = None

    def _next_checkpoint(self, attempt: Attempt) -> tuple[NextCheckpoint, dict[str, object]]:
        """Return the checkpoint, and the fields of the record from which the operator derives warnings."""
        assert self._step is not None
        assert self._totals is not None
        spec = attempt.spec
        traits = self._step.algorithm.traits
        weights = {client: weight(spec, update.examples) for client, update in sorted(attempt.folded.items())}
        seeds = attempt.parties.seeds if attempt.parties else None
        self._totals.finalise(seeds, weight=sum(weights.values()), clients_per_round=spec.clients_per_round)
        discrepancies = self._provenance.discrepancies(self._store.log, attempt.folded.values())
        needs_unchanged_rows = traits.needs_all_sites and not traits.trains  # as a regression does
        if needs_unchanged_rows:
            changed = self._provenance.with_other_data
            sites = [participant.name for participant in spec.participants if participant.client in changed]
            self._check_rows(sum(update.examples for update in attempt.folded.values()), sites)
        totals = self._totals.read(weights, spec.num_clients or len(spec.participants))
        checkpoint = self._step.finish(totals)
        has_noise = bool(spec.privacy and spec.privacy.differential)
        is_only_masked = seeds is not None and not has_noise
        negative = negative_variances(self._store.possible_variances, self._step.state, totals, checkpoint.model)
        confounding = None
        if attempt.round == 1 and traits.fits_regression:
            initial_record = self._store.log.record(0)
            if initial_record and initial_record.survey:
                statistics = part_of_tables("statistics", WorkloadStatistics)
                confounding = statistics.confounded(initial_record.survey, self._step.state, totals)
        return checkpoint, {
            "confounded": confounding,
            "is_zero_total": is_only_masked and is_zero_total(totals),
            "negative_variances": negative or None,
            "cut": largest_cut(checkpoint.spreads),
            "discrepancies": discrepancies or None,
            "has_new_inputs": self._provenance.has_new_inputs,
        }

    def _first_grids(self, spec: RoundSpec, model: TensorSchema, given: ModelDescription | None) -> dict[str, str]:
        """Return the metadata with which a job begins to round to grids, if it does. ``given`` is round 0's."""
        bits = spec.update_type.integer_bits if spec.update_type else None
        if bits is None:
            return {}
        names = [tensor.name for tensor in model.tensors]
        first = self._store.log.record(0)
        exact = never_rounded(names, first.description if first else given)
        algorithm = as_algorithm(load_for_round(spec, self.own_class))
        has_noise = differential(spec.privacy, PrivacyUnit.CLIENT) is not None
        return first_grids(bits, model, exact, algorithm, has_noise=has_noise).metadata(names)

    def check_states(self, reports: Mapping[int, TrainingReport]) -> None:
        """Raise `StateLostError` if a client has trained without its state."""
        self._states.check(self._store.log, reports)

    def _check_rows(self, rows: int, changed: list[str]) -> None:
        """Refuse other rows than the survey found before round 1; ``changed`` names the sites with other files."""
        surveyed = self._store.log.surveyed_rows()
        if surveyed is not None and surveyed != rows:
            change = f"the sites have {rows} rows, but had {surveyed} in the data check"
            where = f" at {shortened(changed, 5)}" if changed else ""
            raise AlgorithmError(f"{change}: a table has changed{where}; start a new job")
        if changed:
            change = f"a table has changed at {shortened(changed, 5)}"
            raise AlgorithmError(f"{change}, so the results would mix two versions of it; start a new job")

    def _commit(self, attempt: Attempt, term: int | None) -> RoundRecord:
        started = time.monotonic()
        self.check_states(attempt.folded)
        # Raises if the clients' hashes of their classes or base model differ.
        meanings = agreed(self._store.manifest.pending, attempt.folded.values())
        checkpoint, warning_fields = self._next_checkpoint(attempt) if attempt.round else (None, {})

        description = description_of(self._initial.header.metadata) if self._initial else None
        if checkpoint is None:
            assert self._initial is not None
            tensors = self._initial.header.schema
            data = initial_data(self._initial)
            state = None
            extra: Mapping[str, str] = inheritable(self._initial.header.metadata)
            halves: Halves = halves_among(tensors, description.halves if description else None)
        else:
            tensors = checkpoint.model.schema
            data, state = files_of(checkpoint)
            extra = checkpoint.metadata
            halves = self.downloads.halves
        if GRID_KEY not in extra:
            extra = {**extra, **self._first_grids(attempt.spec, tensors, description)}
        checksummer = self.downloads.checksummer(tensors.total_bytes, halves)

        def record(info: CheckpointInfo) -> RoundRecord:
            if checksummer is not None:
                self.downloads.remember(info.digest, checksummer)
            return make_record(
                attempt,
                info,
                committed_at=self._wall_clock(),
                commit_seconds=time.monotonic() - started,
                fingerprint=FINGERPRINT,
                judgements=[] if self._totals is None or attempt.round == 0 else self._totals.judgements,
                fit=checkpoint.state.fit if checkpoint else None,
                conclusion=checkpoint.state.conclusion if checkpoint else None,
                results=checkpoint.results if checkpoint else (),
                description=description,
                spending=self.budget.spending(attempt.spec, attempt.round, attempt.folded),
            ).model_copy(
                update=warning_fields | {"meanings": meanings, "overflow": checksummer and checksummer.overflow}
            )

        watch = checksummer.feed if checksummer else None
        base = attempt.spec.base
        committed = self._store.commit(
            attempt.round, tensors, data, record, term=term, state=state, base=base, extra=extra, watch=watch
        )
        if checkpoint is not None and checkpoint.step is not None and base is not None:
            self._keep_step(checkpoint.step, base, committed)
        return committed

    def _keep_step(self, step: RoundedStep, base: ModelReference, record: RoundRecord) -> None:
        store = self._store
        assert store.tensors is not None
        checksums = self.downloads.known(record.digest)
        header = StepHeader(
            base_round=base.round,
            base=base.digest,
            digest=record.digest,
            checksum=checksums.whole if checksums else None,
            metadata=store.metadata,
            halves=halves_as_letters(store.tensors, self.downloads.halves),
        )
        keep_step(store.folder, record.round, step, header, record.model_bytes)
