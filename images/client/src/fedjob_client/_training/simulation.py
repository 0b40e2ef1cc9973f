"""The rounds of an algorithm in one process, with the steps and the arithmetic of a job.

`fedjob_client.testing` and the checks before a job use this to run an algorithm on several trainers, without an
operator, an aggregator or a network.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np

from fedjob_client._training.description import described
from fedjob_client._training.encoding import EncodedUpdate, arrays_of
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrow_tensors, narrowed
from fedjob_client._training.site import ClientSite
from fedjob_client._training.site_cache import SiteCache
from fedjob_client._training.training import TrainingProgress, _train_once, checked_params
from fedjob_client.trainer import Array, Params, Trainer
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.accumulator import Accumulator, NumpyKernels, Sums
from fedjob_protocol._numerics.clipping import clipping, fold_scaled
from fedjob_protocol._numerics.fixed_point import fitting
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from fedjob_protocol._numerics.tensor_description import statistics_among
from fedjob_protocol._numerics.tensors import DType
from fedjob_protocol._steps.checkpoint import restored
from fedjob_protocol._steps.exact_sums import ExactSums
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol._steps.lazy_arrays import BLOCK_ELEMENTS, Tensors, flat_begins
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol._tables.fit import FitState
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import ROUND_KEY, SCALE_BITS, Weighting
from fedjob_protocol.algorithms import UPDATE, Algorithm, AlgorithmError, Query, Result, State, Totals
from fedjob_protocol.strategies.strategy import Finding
from fedjob_protocol.training import TrainingConfig

_DEFAULT_TRAINING: Final = TrainingConfig()


@dataclass(frozen=True, slots=True, kw_only=True)
class Simulation:
    """The end of an algorithm's rounds."""

    state: State
    """After the last round, whose number is ``state.round``."""
    results: tuple[Result, ...]
    """Those of `Algorithm.report`."""
    warnings: tuple[str, ...] = ()
    """Those of the survey of tables."""


def run_rounds(
    algorithm: Algorithm,
    trainers: Sequence[Trainer],
    preparation: Preparation | None,
    *,
    rounds: int,
    training: TrainingConfig = _DEFAULT_TRAINING,
    weighting: Weighting = Weighting.EXAMPLES,
    participants: Callable[[int], Iterable[int]] | None = None,
    on_query: Callable[[Query], object] = lambda _: None,
) -> Simulation:
    """Run until the algorithm ends or ``rounds`` are over. The seed in ``training`` is the job's."""
    traits = algorithm.traits
    first = trainers[0]
    initial = checked_params(first.init(init_seed(seed=training.seed)))
    dtype = None if traits.trains or traits.grows_model else np.float64
    params = {name: np.array(array, dtype) for name, array in initial.items()}
    base = LoadedModel(digest="", round=0, params=params, preparation=preparation)
    statistics = statistics_among(params, described(first, params))
    clip_norm = getattr(getattr(algorithm, "strategy", None), "clip_norm", None)
    caches = [SiteCache() for _ in trainers]
    with TemporaryDirectory(prefix="fedjob-memory-") as folder:
        sites = [
            partial(ClientSite, trainer, index=at, folder=Path(folder, str(at)), cache=caches[at])
            for at, trainer in enumerate(trainers)
        ]
        for number in range(1, rounds + 1):
            model = Tensors.of(base.params)
            arrays = Tensors.of(base.arrays or {})
            state, counted = restored(traits, number, model, arrays, base.metadata, preparation)
            step = RoundStep(algorithm, state.replace(statistics=statistics), counted)
            answers = {}
            weights = {}
            if traits.has_queries:
                _run_queries(step, [site(base, None).respondent(algorithm, number) for site in sites], on_query)
            for index in sorted(participants(number)) if participants else range(len(trainers)):
                upload = _answer(algorithm, trainers[index], base, number, index, training, sites[index])
                if upload.examples or not step.layout.keeps_updates:
                    answers[index] = arrays_of(upload, DType.F64) | arrays_of(upload, DType.F32)
                    weights[index] = upload.examples if weighting is Weighting.EXAMPLES else min(upload.examples, 1)
            after = step.finish(Totals(_totals(step.layout, answers, weights, clip_norm), weights, len(trainers)))
            metadata = {**after.metadata, ROUND_KEY: str(number)}
            base = replace(base, round=number, params=_read(after.model), arrays=_read(after.arrays), metadata=metadata)
            if has_ended(after.state):
                break
    kept = {name: array for name, array in (base.arrays or {}).items() if name in after.state.arrays}
    return Simulation(state=after.state.replace(model=base.params, arrays=kept), results=after.results)


def _run_queries(
    step: RoundStep, respondents: Sequence[Callable[[Query], Sums]], on_query: Callable[[Query], object]
) -> None:
    """Put all queries of a round to some sites."""
    query = step.next_query(None)
    while query is not None:
        on_query(query)
        total = np.zeros(query.shape, np.int64)
        for respond in respondents:
            total += respond(query)
        query = step.next_query(total)


def has_ended(state: State) -> bool:
    """Return whether a job would take no further step."""
    return state.conclusion is not None or (state.fit is not None and state.fit.state is not FitState.MOVING)


def _answer(
    algorithm: Algorithm,
    trainer: Trainer,
    base: LoadedModel,
    number: int,
    index: int,
    training: TrainingConfig,
    make_site: Callable[..., ClientSite],
) -> EncodedUpdate:
    config = training.model_copy(update={"seed": training_seed(seed=training.seed, round_number=number, index=index)})
    task = TrainTask.model_construct(config=config)  # type: ignore[call-arg]  # nothing is fetched or sent
    train = partial(_train_once, trainer, base, number, task, TrainingProgress())
    names = narrow_tensors(trainer, base.params, config, algorithm.traits)
    return narrowed(make_site(base, train).answer(algorithm, number, ""), base.params, names, config)


def _read(tensors: Tensors) -> Params:
    return {name: tensors[name].astype(spec.dtype.numpy) for name, spec in tensors.specs.items()}


def _totals(
    layout: Layout, answers: Mapping[int, Params], weights: Mapping[int, int], clip_norm: float | None
) -> dict[str, Any]:
    if layout.weighted.elements and not any(weights.values()):
        raise AlgorithmError("no site of this round has examples")
    if layout.keeps_updates:
        return {UPDATE: _UpdatesInMemory(layout, answers, weights)}
    sums = Accumulator(layout.weighted)
    exact = ExactSums(layout.exact, layout.per_site)
    bits = SCALE_BITS
    begins = flat_begins(layout.weighted)
    for index, tensors in answers.items():
        exact.add(index, tensors)
        if not all(np.isfinite(tensors[name]).all() for name in begins):
            raise AlgorithmError(f"contribute: a Mean of site {index} is not finite")
        if not weights[index]:
            continue
        limit = fitting(weights[index], len(answers), bits)
        fold = partial(sums.fold, NumpyKernels(), scale_bits=bits, weight=weights[index], limit=limit)
        factor, _ = clipping((tensors[name].ravel() for name in begins), clip_norm)
        for name, begin in begins.items():
            fold_scaled(fold, begin, tensors[name].ravel(), factor)
    return layout.unpack(partial(sums.quotients, total_weight=sum(weights.values()), scale_bits=bits), exact.totals())


class _UpdatesInMemory:
    """The total of ``Each(None)``."""

    block_elements = BLOCK_ELEMENTS

    def __init__(self, layout: Layout, answers: Mapping[int, Params], weights: Mapping[int, int]) -> None:
        self.clients = [*answers]
        self.examples = [*weights.values()]
        self.findings = dict[int, Finding]()
        specs = layout.weighted.tensors
        self._rows = np.stack([np.concatenate([each[at.name].ravel() for at in specs]) for each in answers.values()])

    def read(self, positions: Sequence[int], begin: int, count: int) -> Array:
        return self._rows[[*positions], begin : begin + count]

    @cached_property
    def squared_distances(self) -> Array:
        return np.stack([np.square(self._rows - row).sum(axis=1) for row in self._rows.astype(np.float64)])
