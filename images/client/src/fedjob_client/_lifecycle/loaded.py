"""One client's job in memory. Every step of every client passes through `Loaded.call`.

`call` gives the trainer its identity and its stored state, runs the step, and stores the new state. A trainer whose
training has raised is *stale*: the next call replaces it, as a restart would. With ``training.localBaseline``, a *twin*
of the job holds the separate trainer of the model that the client trains alone.
"""

import gc
import os
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from fedjob_client._files.folders import check_shared_inputs, switch_client
from fedjob_client._lifecycle.generators import current_states, set_states
from fedjob_client._lifecycle.keeper import StateKeeper
from fedjob_client._lifecycle.model_signature import MeaningTracker
from fedjob_client._lifecycle.module_state import WatchedTraining, check_globals
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._lifecycle.reseeding import reseeded
from fedjob_client._lifecycle.state_files import Step, is_evaluation
from fedjob_client._remote.interface import watching_load
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.site_cache import SiteCache
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client._training.wrappers import (
    current_preparation,
    inner_trainer,
    script_of,
    table_of,
)
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import Cancelled
from fedjob_client.settings import set_identity
from fedjob_client.trainer import ClientContext, Params, Trainer
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._statistics.interface import Screener
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import ClientConfig

if TYPE_CHECKING:  # they load cryptography, which a survey does not need
    from fedjob_client._differential.budget import Receipt
    from fedjob_client._differential.mechanism import Mechanism

Result = TypeVar("Result")


class Loaded:
    """A job with its trainer and model in memory. A trainer that failed is replaced by a new one."""

    def __init__(
        self,
        config: ClientConfig,
        context: ClientContext,
        make: Callable[[], Trainer],
        model: LoadedModel | None,
        keeper: StateKeeper,
        provenance: ProvenanceTracker,
        meaning: MeaningTracker,
    ) -> None:
        self.config = config
        self.context = context
        self.model = model
        """The job's model file, if it has one."""
        self.keeper = keeper
        """Restores and stores the trainer's state."""
        self.provenance = provenance
        """Has the fingerprints of the job's data and code."""
        self.meaning = meaning
        """Follows how the trainer numbers its classes, and which pretrained weights it has."""
        self.check_preparation: Callable[[Trainer, Preparation], None] = lambda *_: None
        """May refuse the inputs of a model, before any row is converted."""
        self.charge: Callable[[int, Mechanism], Receipt] | None = None
        """In a training pod, which has no ledgers: has the member charge a round to the privacy budget."""
        self.screener: Screener | None = None
        """In a project: decides with the other sites whether the job may run."""
        self.load_twin: Callable[[tuple[str, ...] | None, Step | None], Loaded] | None = None
        """Loads the job again, with a trainer and a state of its own. Set if training alone needs that."""
        self.site_cache = SiteCache()
        """Holds what the job's algorithm keeps in memory between its questions to this client."""
        self.watched = WatchedTraining()
        """Set by a function of `call` that has watched the globals during a training."""
        self.initial: Params | None = None
        """The model of round 0, for a script whose reference it is."""
        self._twin: Loaded | None = None
        self._make = make
        self._is_stale = False
        self._is_script_ended = False
        self.current_trainer: Trainer | None = make()
        """The trainer, which may have failed; ``None`` while a new one is created."""

    @property
    def trainer(self) -> Trainer:
        """The current trainer, for reading its attributes.

        Raises:
            Refusal: ``unavailable``: it failed, and the next one is not ready.
        """
        trainer = self.current_trainer
        if trainer is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "the trainer failed, and a new one is not ready yet")
        return trainer

    @property
    def table(self) -> SurveyedTrainer | None:
        """The wrapper that holds the client's table, images or texts; ``None`` if the trainer reads its own data."""
        return table_of(self.trainer)

    @property
    def preparation(self) -> Preparation | None:
        """The rules by which the rows of `table` become examples; ``None`` before the survey, or without a table."""
        return current_preparation(self.trainer)

    @property
    def inner(self) -> Any:
        """The trainer that the job names, without wrappers. Before the survey of a table, this raises `DataError`."""
        return inner_trainer(self.trainer)

    def held_out(self) -> Split:
        """Return the client's held-out examples; raise `DataError` if it has none."""
        dataset = getattr(self.trainer, "dataset", None)
        if isinstance(dataset, Dataset):
            return dataset.test
        return self.context.load_data().test

    def working_trainer(self, columns: tuple[str, ...] | None = None) -> Trainer:
        """Return a working trainer. Call it in the worker's thread: this may create one, which takes time.

        ``columns`` is the order of the features that the job has chosen. A trainer that has read its examples in
        another order is replaced.
        """
        order = self.context.column_order
        if columns and order:
            has_read_other_order = order.adopt(columns)
            if has_read_other_order:
                self._is_stale = True
        if self._is_stale:
            self.end_script()
            self.current_trainer = None
            self.site_cache = SiteCache()  # the new trainer may read other rows
            self.keeper.release()
            gc.collect()  # memory, also a GPU's, may not be enough for two trainers
            self._is_stale = False
        if self.current_trainer is None:
            self._is_script_ended = False
            with watching_load(self._check_script_wanted):
                self.current_trainer = self._make()
            self.take_initial(self.initial)
        return self.current_trainer

    def take_initial(self, params: Params | None) -> None:
        """Give the model of round 0 to the job's script, and to any that replaces it."""
        if self.initial is not None and params is not self.initial:  # a process takes only one
            self.end_script()
        self.initial = params
        if script := script_of(self.current_trainer):
            script.initial = params

    def reseeded(self, job_seed: int) -> AbstractContextManager[None]:
        """Return the context of a class's training. Only with ``initFrom`` do the rounds have a seed of their own."""
        is_class = self.config.trainer is not None and not script_of(self.trainer)
        is_kept = job_seed in (0, self.config.seed) or self.keeper.profile.first_states.is_secret
        return reseeded(self.inner, job_seed) if is_class and not is_kept else nullcontext()

    def end_script(self) -> None:
        """Kill the processes of the job's script, also while it loads. A later call would start them again."""
        self._is_script_ended = True
        if script := script_of(self.current_trainer):
            script.cancel()

    def _check_script_wanted(self) -> None:
        if self._is_script_ended:
            raise Cancelled("the script was ended while it loaded")

    def discard_trainer(self) -> None:
        """Let the next call start with a new trainer and the stored state, as after a restart."""
        self._is_stale = True

    @property
    def indices(self) -> range:
        """The index of its one client, as a range, so that this object can take the place of a host."""
        return range(self.config.index, self.config.index + 1)

    def call(
        self,
        index: int,  # noqa: ARG002 - there is one
        function: Callable[["Loaded"], Result],
        *,
        step: Step | None = None,
        columns: tuple[str, ...] | None = None,
        preparation: Preparation | None = None,
    ) -> Result:
        """Call a function with this job, and store what its trainer keeps.

        Args:
            index: The client.
            function: Finds the state that the last earlier step has left. If it raises, nothing is stored.
            step: The round and its phase. ``None`` for a question, which neither needs nor leaves a state.
            columns: The order of the features of the data set ``csv``.
            preparation: How the rows of a table become examples.

        Raises:
            ClientError: The trainer, its data or its stored state cannot be used.
        """
        call_once = partial(self._call_once, function, step, columns, preparation)
        result = call_once()

        def repeat() -> WatchedTraining:
            nonlocal result
            result = call_once()  # the update has to be the one whose state is stored
            return self.watched

        with self.keeper.repeating():
            check_globals(self.watched, repeat)
        return result

    def _call_once(
        self,
        function: Callable[["Loaded"], Result],
        step: Step | None,
        columns: tuple[str, ...] | None,
        preparation: Preparation | None,
    ) -> Result:
        self.watched = WatchedTraining()
        set_identity(os.environ, self.config)
        switch_client(self.config)
        try:
            self._begin(step, columns, preparation)
            with self.keeper.running():
                result = function(self)
                check_shared_inputs(self.config)
                return result
        except Cancelled:
            raise
        except BaseException:
            if step is not None and not is_evaluation(step):
                self._is_stale = True  # the failure may have damaged more than the state
            raise
        finally:
            self.keeper.end()

    def call_alone(
        self,
        function: Callable[["Loaded"], Result],
        *,
        step: Step | None,
        columns: tuple[str, ...] | None,
        preparation: Preparation | None,
    ) -> Result:
        """Within a `call`, do the same for the model that the client trains alone. This job's state is not changed."""
        if self.load_twin is None:
            return function(self)
        generators = current_states()  # the twin must not change this job's global random numbers
        try:
            if self._twin is None:
                self._twin = self.load_twin(columns, step)
            return self._twin.call(self.config.index, function, step=step, columns=columns, preparation=preparation)
        finally:
            set_states(generators)
            twin = self._twin
            if twin and twin.keeper.settings.is_dropped and twin.is_disposable:  # a host frees it after each call
                self._twin = None

    @property
    def is_disposable(self) -> bool:
        """True if nothing is lost with this object."""
        is_twin_disposable = self._twin is None or self._twin.is_disposable
        return self.keeper.is_disposable and is_twin_disposable and not self.site_cache.is_used

    def _begin(self, step: Step | None, columns: tuple[str, ...] | None, preparation: Preparation | None) -> None:
        """Provide a trainer that has the state from which a step starts, and convert its table."""
        self.keeper.step = step
        if not self._is_stale:
            self._is_stale = True  # it stays so if restoring the state raises halfway
            is_restored = self.keeper.begin(step)
            self._is_stale = not is_restored
        table = table_of(self.working_trainer(columns))
        if table is not None and preparation is not None:
            self.check_preparation(table, preparation)
            table.prepare(preparation)
