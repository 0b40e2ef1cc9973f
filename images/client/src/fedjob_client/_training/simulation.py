"""The rounds of an algorithm in one process, with the steps and the arithmetic of a job.

`fedjob_client.testing` and the checks before a job use this to run an algorithm on several trainers, without an
operator, an aggregator or a network.

A round may begin with queries to all sites. Its *layout* then lists the parts of each site's answer, and how they are
added up: as weighted means, as exact sums, or not at all, for strategies that compare single updates.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import numpy as np

from fedjob_client._training.description import described
from fedjob_client._training.encoding import EncodedUpdate, arrays_of, data_reader
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.quantization import narrow_tensors, narrowed
from fedjob_client._training.random_rounding import on_grids
from fedjob_client._training.site import ClientSite
from fedjob_client._training.site_cache import SiteCache
from fedjob_client._training.training import TrainingProgress, _train_once, checked_params
from fedjob_client.trainer import Array, Params, Trainer
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.accumulator import Accumulator, NumpyKernels, Sums
from fedjob_protocol._numerics.clipping import clipping, fold_scaled
from fedjob_protocol._numerics.fixed_point import fitting
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from fedjob_protocol._numerics.tensor_description import never_rounded, statistics_among
from fedjob_protocol._numerics.tensors import DType, TensorSchema
from fedjob_protocol._steps.checkpoint import restored
from fedjob_protocol._steps.exact_sums import ExactSums
from fedjob_protocol._steps.layout import Layout
from fedjob_protocol._steps.lazy_arrays import BLOCK_ELEMENTS, Tensors, flat_begins
from fedjob_protocol._steps.shared_grids import first_grids
from fedjob_protocol._steps.step import RoundStep
from fedjob_protocol._tables.fit import FitState
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.aggregator_api import ROUND_KEY, SCALE_BITS, Weighting, update_weight
from fedjob_protocol.algorithms import UPDATE, Algorithm, AlgorithmError, Query, Result, State, Totals
from fedjob_protocol.strategies.strategy import Finding
from fedjob_protocol.training import TrainingConfig

_DEFAULT_TRAINING: Final = TrainingConfig()


@dataclass(frozen=True, slots=True, kw_only=True)
class Simulation:
    """The end of an algorithm's rounds."""

    state: State
    """The state after the last round, whose number is ``state.round``."""
    results: tuple[Result, ...]
    """The results of `Algorithm.report`."""
    warnings: tuple[str, ...] = ()
    """The warnings from comparing the sites' tables before round 1."""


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
    keeps_types = traits.trains or traits.grows_model
    dtype = None if keeps_types else np.float64
    params = {name: np.array(array, dtype) for name, array in initial.items()}
    base = LoadedModel(digest="", round=0, params=params, preparation=preparation)
    description = described(first, params)
    statistics = statistics_among(params, description)  # measured tensors, as those of BatchNorm
    strategy = getattr(algorithm, "strategy", None)  # only an algorithm that averages updates has one
    clip_norm = getattr(strategy, "clip_norm", None)
    if bits := training.update_type and training.update_type.integer_bits:
        exact = never_rounded(params, description)
        grids = first_grids(bits, TensorSchema.of_arrays(params), exact, algorithm, has_noise=False)
        base = replace(base, metadata=grids.metadata(params))
    caches = [SiteCache() for _ in trainers]
    with TemporaryDirectory(prefix="fedjob-memory-") as folder:
        site_factories = [
            partial(ClientSite, trainer, index=index, folder=Path(folder, str(index)), cache=caches[index])
            for index, trainer in enumerate(trainers)
        ]
        for number in range(1, rounds + 1):
            model = Tensors.of(base.params)
            arrays = Tensors.of(base.arrays or {})
            # For each site, the last round in which its answer counted says which of its memories is valid.
            state, last_counted_rounds = restored(traits, number, model, arrays, base.metadata, preparation)
            step = RoundStep(
                algorithm, state.replace(statistics=statistics), last_counted_rounds, Grids.read(base.metadata, model)
            )
            answers = {}
            weights = {}
            if traits.has_queries:
                sites = (make_site(base, train=None) for make_site in site_factories)
                _run_queries(step, [site.respondent(algorithm, number) for site in sites], on_query)
            indices = sorted(participants(number)) if participants else range(len(trainers))
            for index in indices:
                upload = _answer(algorithm, trainers[index], base, number, index, training, site_factories[index])
                if step.layout.keeps_updates and not upload.examples:  # its zeros would count in a median
                    continue
                weights[index] = update_weight(weighting, None, upload.examples)
                if step.grids is not None:
                    seed = training_seed(seed=training.seed, round_number=number, index=index)
                    upload = on_grids(upload, base.params, step.grids, weight=weights[index], seed=seed)
                answers[index] = upload
            after = step.finish(Totals(_totals(step.layout, answers, weights, clip_norm), weights, len(trainers)))
            metadata = {**after.metadata, ROUND_KEY: str(number)}
            base = replace(base, round=number, params=_read(after.model), arrays=_read(after.arrays), metadata=metadata)
            if has_ended(after.state):
                break
    stored_arrays = base.arrays or {}
    state_arrays = {name: array for name, array in stored_arrays.items() if name in after.state.arrays}
    return Simulation(state=after.state.replace(model=base.params, arrays=state_arrays), results=after.results)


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
    if state.conclusion is not None:
        return True
    regression = state.fit
    return regression is not None and regression.state is not FitState.MOVING


def _answer(
    algorithm: Algorithm,
    trainer: Trainer,
    base: LoadedModel,
    number: int,
    index: int,
    training: TrainingConfig,
    make_site: Callable[..., ClientSite],
) -> EncodedUpdate:
    seed = training_seed(seed=training.seed, round_number=number, index=index)
    config = training.model_copy(update={"seed": seed, "job_seed": training.seed})
    task = TrainTask(config=config)
    train = partial(_train_once, trainer, base, number, task, TrainingProgress())
    quantized_names = narrow_tensors(trainer, base.params, config, algorithm.traits)
    update = make_site(base, train).answer(algorithm, number, machine="")
    return narrowed(update, base.params, quantized_names)


def _read(tensors: Tensors) -> Params:
    """Compute lazy tensors, in the types in which a checkpoint would store them."""
    return {name: tensors[name].astype(spec.dtype.numpy) for name, spec in tensors.specs.items()}


def _totals(
    layout: Layout, answers: Mapping[int, EncodedUpdate], weights: Mapping[int, int], clip_norm: float | None
) -> dict[str, Any]:
    """Add the sites' answers up as the aggregator does, and return the total of each part by its name."""
    if layout.weighted.elements and not any(weights.values()):
        raise AlgorithmError("no site of this round has examples")
    if layout.keeps_updates:
        return {UPDATE: _UpdatesInMemory(layout, answers, weights)}
    sums = Accumulator(layout.weighted)
    exact = ExactSums(layout.exact, layout.per_site)
    offsets = flat_begins(layout.weighted)  # of each weighted tensor in the flat sums
    for index, upload in answers.items():
        exact.add(index, arrays_of(upload, DType.F64))
        tensors = arrays_of(upload, DType.F32)
        if not all(np.isfinite(tensors[name]).all() for name in offsets):
            raise AlgorithmError(f"contribute: a Mean of site {index} is not finite")
        if not weights[index]:
            continue
        limit = fitting(weights[index], len(answers), SCALE_BITS)  # larger values could overflow the integers
        weight = weights[index]
        if upload.rounding and upload.rounding.grids.is_shared:
            upload.rounding.fold(
                sums, NumpyKernels(), data_reader(upload), weight=weight, scale_bits=SCALE_BITS, limit=limit
            )
            continue
        add = partial(sums.fold, NumpyKernels(), scale_bits=SCALE_BITS, weight=weight, limit=limit)
        clip_factor, _norm = clipping((tensors[name].ravel() for name in offsets), clip_norm)
        for name, offset in offsets.items():
            fold_scaled(add, offset, tensors[name].ravel(), clip_factor)
    read_means = partial(sums.quotients, total_weight=sum(weights.values()), scale_bits=SCALE_BITS)
    return layout.unpack(read_means, exact.totals())


class _UpdatesInMemory:
    """All sites' updates as the rows of a matrix, for a strategy that compares them, such as Krum."""

    block_elements = BLOCK_ELEMENTS

    def __init__(self, layout: Layout, answers: Mapping[int, EncodedUpdate], weights: Mapping[int, int]) -> None:
        self.clients = list(answers)
        self.examples = list(weights.values())
        self.findings = dict[int, Finding]()
        specs = layout.weighted.tensors
        updates = (arrays_of(upload, DType.F32) for upload in answers.values())
        rows = [np.concatenate([update[spec.name].ravel() for spec in specs]) for update in updates]
        self._rows = np.stack(rows)

    def read(self, positions: Sequence[int], begin: int, count: int) -> Array:
        return self._rows[[*positions], begin : begin + count]

    @cached_property
    def squared_distances(self) -> Array:
        return np.stack([np.square(self._rows - row).sum(axis=1) for row in self._rows.astype(np.float64)])
