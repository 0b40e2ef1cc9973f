"""A client's half of a round: give the job's algorithm its site, and encode what it contributes.

An algorithm's ``contribute`` gets a ``site``, through which it may train, read the table, and keep *memory* for later
rounds. `ClientSite` is that object, and refuses whatever the algorithm's traits do not declare. A client cannot know
whether its answer has counted, so the round's state names the round whose memory is valid. Otherwise a late answer
would change the memory, and Scaffold would drift.

``number`` is the round.
"""

import logging
import math
import time
from collections.abc import Callable, Iterator, Mapping, MutableMapping
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, TypeAlias

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._training.encoding import EncodedUpdate, encode_update
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.personal import Folder
from fedjob_client._training.rounding import is_lost, rounded_channels
from fedjob_client._training.site_cache import SiteCache
from fedjob_client._training.wrappers import table_of
from fedjob_client.errors import DataError, RefusedError, SettingsError, TrainerError, _MisuseError
from fedjob_client.trainer import Params, Trainer
from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._steps.checkpoint import restored
from fedjob_protocol._steps.lazy_arrays import Tensors, as_floats
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol._steps.tracebacks import is_raised_by_engine
from fedjob_protocol.aggregator_api import Notice, TrainingReport
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, DisclosureError, Query, Training
from fedjob_protocol.algorithms._site import Rows

Train: TypeAlias = Callable[[Params | None, float], tuple[Training, TrainingReport]]
"""Runs the trainer with a correction of its gradients, and the weight of a proximal term."""

_log = logging.getLogger(__name__)


@contextmanager
def _as_client_errors() -> Iterator[None]:
    """Turn an algorithm's errors into the client's. Those that fedjob has worded quote no data, and may be sent."""
    try:
        yield
    except DisclosureError as error:
        raise RefusedError(str(error)) from error
    except AlgorithmError as error:
        if error.__cause__ is None and is_raised_by_engine(error):
            raise _MisuseError(str(error), *getattr(error, "__notes__", ())) from None
        raise TrainerError(str(error)) from error.__cause__


@lru_cache(maxsize=16)  # once, not for every client and round
def _warn_of_rounding(channel: str) -> None:
    _log.warning(
        "the values of the channel %r are so small that rounding changes them; multiply them by a constant", channel
    )


class ClientSite:
    """One client in one round, as `fedjob_protocol.algorithms.Site`. ``folder`` keeps its memory.

    Without ``train``, it only answers queries.
    """

    def __init__(
        self,
        trainer: Trainer,
        base: LoadedModel,
        train: Train | None,
        *,
        index: int = 0,
        folder: Path | None = None,
        limits: Disclosure = OWN_CLIENT,
        cache: SiteCache | None = None,
        threads: int = 1,
    ) -> None:
        self._trainer = trainer
        self._base = base
        self._train = train
        self._index = index
        self._folder = folder
        self._table = table_of(trainer)
        self._limits = limits if self._table is None else self._table.limits
        self._trained: tuple[Training, TrainingReport] | None = None
        self._cache = cache or SiteCache()
        self.threads = threads
        self._is_querying = False

    def respondent(self, algorithm: Algorithm, number: int) -> Callable[[Query], Sums]:
        """Check the site's limits, and return a function that answers queries. Both raise as `answer` does."""
        self._is_querying = True
        self._cache.is_used = True  # a process with many clients then keeps this trainer loaded
        with _as_client_errors():
            step = self._step(algorithm, number)
            algorithm.check_disclosure(step.state, self)

        def respond(query: Query) -> Sums:
            # Drop the cached property, and with it any change by the last query: only `contribute` may change memory.
            vars(self).pop("memory", None)
            try:
                with _as_client_errors():
                    return step.answer_query(query, self)
            except BaseException:
                self.cache.clear()  # it may be half updated
                raise

        return respond

    def answer(self, algorithm: Algorithm, number: int, machine: str) -> EncodedUpdate:
        """Return the upload for a round. The memory is durable before that.

        Raises:
            ClientError: The site's limits, its data or the algorithm do not allow an answer.
            Exception: The algorithm or the trainer raised it.
        """
        began = time.perf_counter()
        with _as_client_errors():
            step = self._step(algorithm, number)
            tensors = step.answer(self)
            if self._traits.keeps_memory:
                self._keep_memory(number)
        if self._trained is None:
            examples = self._examples()
            report = TrainingReport(train_seconds=round(time.perf_counter() - began, 6), machine=machine)
        else:
            training, report = self._trained
            examples = training.examples
        # Without code of the algorithm at the sites, the answer is the update, which its training has checked.
        if self._traits.has_site_code and examples:
            report = self._with_rounding_noticed(report, step, tensors)
        return encode_update(tensors, examples, report)

    def _with_rounding_noticed(self, report: TrainingReport, step: RoundStep, tensors: Params) -> TrainingReport:
        """Add a notice to the report if the values of some channel are too small for the aggregator's sums."""
        update: Params = {}
        if self._trained is not None:
            training, _report = self._trained
            update = dict(training.update)
        channels = rounded_channels(step.layout, tensors, update, self._base.params, step.state.round)
        for channel in channels:
            _warn_of_rounding(channel)
        if not channels:
            return report
        notices = [*(report.notices or ()), Notice.ROUNDED]
        if any(is_lost(step.layout, channel, tensors, step.state.round) for channel in channels):
            notices.append(Notice.CHANNEL_LOST)
        return report.model_copy(update={"notices": tuple(dict.fromkeys(notices))})

    def _step(self, algorithm: Algorithm, number: int) -> RoundStep:
        """Restore the algorithm's state, and note the last round in which this client's answer counted."""
        base = self._base
        self._traits = algorithm.traits
        model = Tensors.of(base.params)
        arrays = Tensors.of(base.arrays or {})
        state, counted_rounds = restored(self._traits, number, model, arrays, base.metadata, base.preparation)
        self._counted_round = counted_rounds.get(self._index, 0)  # 0: in none so far
        return RoundStep(algorithm, state, counted_rounds)

    @property
    def cache(self) -> MutableMapping[str, Any]:
        """Objects that save work in later queries and rounds."""
        return self._cache.values(self._base.preparation)

    @cached_property
    def table(self) -> Rows:
        """The client's training rows."""
        if self._table is None:
            raise DataError("the algorithm reads site.table, but the job has none; set spec.data.name to table")
        return self._table.prepared_rows()

    @property
    def min_cell(self) -> int:
        """The fewest rows that a group may have."""
        return self._limits.smallest_group

    @property
    def max_parameter_ratio(self) -> float:
        """The most parameters for each row."""
        return self._limits.max_parameter_ratio

    @cached_property
    def memory(self) -> MutableMapping[str, Any]:
        """The arrays of the last round in which its answer counted."""
        if not self._traits.keeps_memory:
            raise AlgorithmError("the algorithm uses site.memory; declare the trait keeps_memory")
        if not self._counted_round:
            return {}
        if self._counted_round not in set(self._store):
            lost = f"client {self._index} has lost the algorithm's memory of round {self._counted_round}"
            raise RefusedError(f"state: {lost}; restore its state folder, or start a new job with spec.model.initFrom")
        return {name: array.copy() for name, array in self._store[self._counted_round].items()}

    def train(self, *, correction: Mapping[str, Any] | None = None, proximal_mu: float = 0.0) -> Training:
        """Train the round's model."""
        if self._is_querying:
            raise AlgorithmError("site.train may not be called for a query; call it in contribute")
        if not self._traits.trains or self._trained is not None:
            raise AlgorithmError("site.train may be called once per step, by an algorithm with the trait trains")
        if correction is not None and not self._traits.needs_sgd:
            raise AlgorithmError("the algorithm corrects the gradient; declare the trait needs_sgd")
        if not 0 <= proximal_mu < math.inf:
            raise AlgorithmError("site.train: proximal_mu must be a finite number of at least 0")
        arrays = {}
        for name, value in (correction or {}).items():
            array = as_floats(value, f"the correction of {name!r}")
            tensor = self._base.params.get(name)
            if tensor is None or tensor.shape != array.shape:
                raise AlgorithmError(f"the correction {name!r} of shape {array.shape} fits no tensor of the model")
            arrays[name] = array.astype(tensor.dtype)
        assert self._train is not None
        self._trained = self._train(arrays if self._traits.needs_sgd else None, float(proximal_mu))
        training, _report = self._trained
        # A user's algorithm gets a plain dict, see `packed_arrays`.
        return replace(training, update=dict(training.update)) if self._traits.has_site_code else training

    def _examples(self) -> int:
        """Return the weight of an answer without a training."""
        if self._table is not None:
            return self._table.weight(len(self.table))
        count = getattr(self._trainer, "num_examples", None)
        if count is None:
            raise TrainerError("this step does not train, so its weight is unknown; give the trainer num_examples")
        return int(count)

    @property
    def _store(self) -> Folder:
        if self._folder is None:
            raise SettingsError("the algorithm keeps memory at each client; start the client with --state-dir")
        return Folder(self._folder / "memory")

    def _keep_memory(self, number: int) -> None:
        """Store this round's memory. Keep the last valid one too, in case this round's answer does not count."""
        store = self._store
        store[number] = {name: as_floats(value, f"site.memory[{name!r}]") for name, value in self.memory.items()}
        for other in set(store) - {number, self._counted_round}:
            del store[other]
