"""Answer the client's requests from within the script's loop.

Each ``next`` of the loop sends the finished training, and answers requests until the next training begins. Each step
starts from the kept states in its request, so an evaluation leaves no trace in them.
"""

import os
import sys
import traceback
from collections.abc import Callable, Generator, Iterator, Mapping, MutableMapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np

from fedjob_client._instrumentation.step_meter import meter_of
from fedjob_client._instrumentation.watched_settings import WatchedConfig, reads_of
from fedjob_client._lifecycle.class_numbers import as_classes, classes_in, watching_loaders
from fedjob_client._remote.shared_memory import Room
from fedjob_client._remote.stacks import script_frames
from fedjob_client._reproducibility import nondeterminism
from fedjob_client._reproducibility.library_seeds import seed_libraries
from fedjob_client._scripts.messages import Initialize, Observed, Ready, SavePretrained, StepRequest, StepResult
from fedjob_client._scripts.step_pipe import PipedMeter
from fedjob_client.errors import ScriptFaultError, _MisuseError
from fedjob_client.randomness import privacy_source, secret_noise, seed_training
from fedjob_client.script._context import launch
from fedjob_client.script._keep import KeptObjects
from fedjob_client.script._link import link
from fedjob_client.script._model import RATE_SETTINGS, ArrayModel, ScriptModel, Sharing
from fedjob_client.script._pretrained import save_pretrained
from fedjob_client.script._reference import Reference
from fedjob_client.script._round import Figures, Round, checked_figures
from fedjob_client.script._watch import faults
from fedjob_client.trainer import Array, Params, TrainConfig
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.halves import steps_of, widened
from fedjob_protocol._numerics.seeds import evaluation_seed


class Declared(NamedTuple):
    """The arguments of ``script.rounds`` that concern neither the model nor the state."""

    evaluate: Callable[[], object] | None
    start: int
    class_to_idx: Mapping[str, int] | None
    lost_name: Callable[[], str | None]
    """Returns the variable that had the model, if the script has bound it to something else."""


def job_rounds(model: Any, keep: Sequence[Any], declared: Declared, sharing: Sharing) -> Iterator[Round]:
    """Yield the rounds of a job. The arguments are those of ``script.rounds``."""
    if os.getppid() != launch().client_pid:
        raise _MisuseError("script.rounds runs in a process that the script has started; set torchrunProcesses instead")
    try:
        _claim_loop()
        reference = next((item for item in keep if isinstance(item, Reference)), None)
        keep = [None if item is reference else item for item in keep]  # the job keeps it for all clients
        if reference:
            sharing = sharing._replace(independent=[*sharing.independent, reference.values])
        shared_model = _model_of(model, keep, declared, sharing)
        kept = KeptObjects(keep, shared_model.device(), shared_model.carried, launch().tensor_folder)
        yield from _Session(shared_model, kept, declared, reference).rounds(partial(save_pretrained, model))
    except GeneratorExit:  # after a break, but also while an exception leaves the loop
        link().left_at = script_frames(traceback.extract_stack())
        raise
    except BaseException as error:  # noqa: BLE001 - the client reports it
        link().fail(error)


def _claim_loop() -> None:
    if link().has_loop:
        raise _MisuseError("the script began a second loop over script.rounds; a job has one model and one loop")
    link().has_loop = True


def _model_of(model: Any, keep: Sequence[Any], declared: Declared, sharing: Sharing) -> ScriptModel:
    torch = sys.modules.get("torch")
    if torch and isinstance(model, torch.nn.Module):
        from fedjob_client.script._distributed import module_model  # noqa: PLC0415 - needs PyTorch

        return module_model(model, keep, sharing, launch())
    if not isinstance(model, MutableMapping):
        raise _MisuseError(
            f"script.rounds got a {type(model).__name__} as the model; pass a torch.nn.Module, several in a "
            "torch.nn.ModuleDict, or a dict of NumPy arrays"
        )
    if launch().nodes > 1:
        raise _MisuseError("script.rounds got a dict of arrays, but several nodes need a torch.nn.Module; remove nodes")
    if sharing.shared not in (None, "all"):
        raise _MisuseError("script.rounds shares all arrays of a dict; remove shared")
    return ArrayModel(model, sharing, declared.lost_name)


def _seed(seed: int) -> None:
    """Seed all generators that can be reached; secretly if the script adds noise for privacy."""
    seed_libraries(None if privacy_source() else seed)
    seed_training(seed)


def _is_close(own: Array, given: Array) -> bool:
    """Allow for the last bits, in which computed values differ between processors."""
    return bool(np.allclose(own, given, rtol=1e-4, atol=1e-6 * float(np.abs(own).max(initial=0))))


def _is_placeholder(own: Array) -> bool:
    return not own.any() or bool((own == 1).all())


class _Session:
    def __init__(self, model: ScriptModel, kept: KeptObjects, declared: Declared, reference: Reference | None) -> None:
        self._reference = reference
        self._model = model
        self._kept = kept
        self._evaluate = declared.evaluate
        self._start = declared.start
        self._classes = as_classes(declared.class_to_idx)
        if declared.class_to_idx is not None and self._classes is None:
            raise _MisuseError('class_to_idx has to map names to integers; pass a dict such as {"cat": 0, "dog": 1}')
        self._client = launch().context
        self._rank = launch().rank
        self._facts = model.facts()
        if reference and (description := self._facts.description):
            self._facts = replace(self._facts, description=description.model_copy(update={"is_reference": True}))
        needed = None if self._facts.keeps_initial else frozenset(self._facts.presets)
        self._is_idle = bool(self._rank) and not self._facts.is_distributed
        """True if this rank has no part in reading the model."""
        self._first = {} if self._is_idle else model.copies(Room(None), needed)
        """The model before the first round; of a large one, only the presets."""
        self._has_trained = False
        self._may_probe = launch().ranks is None  # ranks would have to agree on each further evaluation

    def rounds(self, save: Callable[[str], None]) -> Iterator[Round]:
        ready = Ready(
            model=self._facts,
            kept_names=self._kept.names,
            can_evaluate=self._evaluate is not None,
            class_to_idx=self._classes,
            observed=self._observed([]),
        )
        link().send(ready)
        while True:
            yield from self._answer(link().receive(), save)

    def _answer(
        self, request: Initialize | SavePretrained | StepRequest, save: Callable[[str], None]
    ) -> Iterator[Round]:
        if isinstance(request, SavePretrained):
            with self._model.evaluating(request.params):
                save(request.folder)
            link().send(None)
            return
        if isinstance(request, Initialize):
            link().send({} if self._is_idle else self._initial(request))
            return
        link().round = request.round
        if self._reference and request.reference is not None:  # personal layers still have their first values
            self._model.load(request.reference)
            self._reference.take()
        if self._client.column_order:
            self._client.column_order.adopt(request.columns)
        # Before the model is loaded, since a kept module may share tensors with it.
        self._kept.restore(request.kept, self._model.weights())
        is_new = not request.kept
        request.kept.clear()  # frees their memory
        if request.training is None:
            result = self._evaluation(request)
        else:
            self._kept.begin(request.round, request.tensor_files)
            meter = PipedMeter(descriptor=launch().step_pipe)
            config = TrainConfig.model_construct(**request.training, on_epoch=meter.on_epoch)
            yield from self._rehearsal(request, config)
            meter.restart()
            # With its own seeds, the script would repeat the batches of the job that has made the initial model.
            if is_new and launch().has_origin and not privacy_source():
                for generator in self._kept.generators:
                    generator.seed(generator.digest(config.job_seed))
            result = yield from self._training(request, config)
            if self._model.carried and request.plan.last_round:
                self._model.carried.schedules.check_length(request.plan.last_round)
            is_first = is_new and not self._has_trained
            self._has_trained = True
            # Without any state, a late start looks like a restart, after which a trained array may just be resting.
            if is_first and not self._rank and (request.round == 1 or result.kept or self._facts.description):
                self._check_presets(request, result.change.delta)
        link().send(result)

    def _initial(self, request: Initialize) -> Params:
        if request.saved is not None:
            return self._model.converted(request.saved)
        room = Room(request.room)
        if not self._facts.keeps_initial:
            return self._model.copies(room)
        return {name: room.copy(array) for name, array in self._first.items()}

    def _rehearsal(self, request: StepRequest, config: TrainConfig) -> Iterator[Round]:
        """At a client that joins late, run a pass only to see how it steps the schedules."""
        schedules = self._model.carried and self._model.carried.schedules
        if schedules and schedules.needs_rehearsal(request.round):
            yield from self._training(request, config)
            paces = schedules.paces
            self._kept.restore({}, self._model.weights())
            schedules.paces = paces

    def _training(self, request: StepRequest, given: TrainConfig) -> Generator[Round, None, StepResult]:
        if launch().is_private and self._facts.description and self._facts.presets:
            raise ScriptFaultError(faults.CONSTANTS_UNDECLARED, f"they are {shortened(self._facts.presets, 10)}")
        config = WatchedConfig.of(given, set())
        epoch = Round(request.round - 1, config, self._start)
        epoch._plan = request.plan  # noqa: SLF001 - not for scripts
        with (
            self._model.training(request.params, config, Room(None if self._rank else request.room)) as finish,
            secret_noise(partial(object.__setattr__, config, "seed")),
            watching_loaders("__iter__") as datasets,
        ):
            _seed(given.seed + self._rank)
            yield epoch
            figures = epoch._figures  # noqa: SLF001 - not for scripts
            if figures is None and not self._rank:
                raise _MisuseError(
                    f"the script did not report in round {request.round}; call .report(num_examples=...) on the "
                    "loop's variable in every pass, also before a continue"
                )
            num_examples, metrics = figures or (0, {})
            change = finish(figures is None or num_examples > 0)
        is_slowed = self._model.is_watched or not reads_of(config).isdisjoint(RATE_SETTINGS)
        if given.rate_factor < 1 and num_examples and not is_slowed:
            raise ScriptFaultError(faults.RATE_NOT_LOWERED)
        return StepResult(
            num_examples=num_examples,
            metrics=metrics,
            observed=self._observed(datasets),
            change=replace(change, delta={}) if self._rank else change,
            kept=self._kept.capture(),
            training_reads=frozenset(reads_of(config)),
            suspect_step=meter_of(given).suspect_step(),
        )

    def _check_presets(self, request: StepRequest, delta: Params) -> None:
        """Refuse constants that this client has created with other values than the job's model has."""
        params = request.params
        moved = {name for name in self._facts.presets if name in delta and steps_of(delta[name], params[name]).any()}
        constants = [name for name in self._facts.presets if name in delta and name not in moved]
        if request.round > 1 or launch().has_origin:  # an earlier training may have filled a placeholder
            constants = [name for name in constants if not _is_placeholder(self._first[name])]
        replaced = [name for name in constants if not _is_close(self._first[name], widened(params[name]))]
        # The arrays of a dict look like constants in a pass that trains nothing, as at the start of a warm-up.
        is_telling = self._facts.description or any(steps_of(delta[name], params[name]).any() for name in delta)
        if replaced and is_telling and not launch().is_private:
            raise ScriptFaultError(faults.CONSTANTS_DIFFER, f"they are {shortened(replaced, 10)}")

    def _evaluation(self, request: StepRequest) -> StepResult:
        with watching_loaders("__iter__") as datasets:
            figures = self._measure(request)
        if self._may_probe and (names := self._kept.with_weights(request.params)):
            self._may_probe = False
            self._probe(request, names, figures)
        return StepResult(num_examples=figures.num_examples, metrics=figures.metrics, observed=self._observed(datasets))

    def _probe(self, request: StepRequest, names: Sequence[str], figures: Figures) -> None:
        """Refuse metrics that depend on kept arrays. Unlike a module, these can only be tested by changing them."""
        other = {}
        with self._kept.as_at_first(names), suppress(Exception):  # an evaluation that fails without them needs them
            other = self._measure(request).metrics
        differing = [name for name, value in figures.metrics.items() if repr(other.get(name)) != repr(value)]
        if not differing:
            return
        again = self._measure(request).metrics  # a duration differs anyway
        if any(again.get(name) == figures.metrics[name] for name in differing):
            raise ScriptFaultError(faults.OTHER_WEIGHTS, f"it depends on the arrays in {shortened(names, 3)}")

    def _measure(self, request: StepRequest) -> Figures:
        assert self._evaluate is not None  # the client has checked it
        seed = evaluation_seed(seed=self._client.seed, round_number=request.round, index=self._client.index)
        with self._model.evaluating(request.params):
            _seed(seed + self._rank)
            result = self._evaluate()
        if self._rank:
            result = {"num_examples": 0}
        if not isinstance(result, Mapping) or "num_examples" not in result:
            raise _MisuseError(
                f"evaluate returned a {type(result).__name__} without num_examples; return a dict such as "
                '{"accuracy": accuracy, "num_examples": len(held_out)}'
            )
        values = dict(result)
        return checked_figures(values.pop("num_examples"), values)

    def _observed(self, datasets: Sequence[Any]) -> Observed:
        order = self._client.column_order
        return Observed(
            is_on_gpu=self._model.device() != "cpu",
            gpu_problem=self._model.gpu_problem(),
            privacy_source=privacy_source(),
            nondeterminism=nondeterminism.causes(),
            data_reads=frozenset(reads_of(self._client.data)),
            columns=order.found if order else None,
            numberings=[[numbering for _, numbering in classes_in(dataset)] for dataset in datasets],
            halves=self._model.halves(),
        )
