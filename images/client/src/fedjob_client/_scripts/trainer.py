"""The trainer of a job whose ``trainer`` is a script: each of its calls is a request to the script's process.

The trainer holds the pickled states of the script's ``keep``, and sends them with every request. So the script's
process can repeat a round, and a new process can continue. Ranks store the large tensors of these states themselves.
"""

import logging
import math
import os
import shutil
import tempfile
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from typing_extensions import override

from fedjob_client._adapter import METHODS, Adapter
from fedjob_client._instrumentation.step_meter import StepMeter, meter_of
from fedjob_client._instrumentation.watched_settings import reads_of
from fedjob_client._remote import shared_memory
from fedjob_client._remote.causes import RemoteError
from fedjob_client._remote.children import Children
from fedjob_client._remote.interface import LOAD_WATCH, Facts, RemoteTrainer, Watch, patient, reload_watch, unwatched
from fedjob_client._reproducibility import nondeterminism
from fedjob_client._scripts.arguments import script_arguments
from fedjob_client._scripts.messages import (
    CARRIED,
    UNLISTED,
    Change,
    Initialize,
    Launch,
    Observed,
    Plan,
    Ready,
    SavePretrained,
    StepRequest,
    StepResult,
    tensor_file,
)
from fedjob_client._scripts.own_copy import MODEL_IGNORED, ignores_model, suspect_tensors
from fedjob_client._scripts.process import start_script
from fedjob_client._scripts.step_pipe import open_step_pipe, read_steps
from fedjob_client.errors import (
    DataError,
    ScriptFaultError,
    SettingsError,
    TrainerError,
    _MisuseError,
    one_line,
)
from fedjob_client.randomness import mark_private
from fedjob_client.trainer import ClientContext, EvalConfig, Metrics, Params, Stateful, TrainConfig, Update
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._runtime.system import IS_UNIX
from fedjob_protocol._user_code.scripts import find_script
from fedjob_protocol.config import ClientConfig, Role
from fedjob_protocol.training import TrainingConfig

FIRST_NOTE_SECONDS: Final = 60.0
"""A start or an evaluation logs its stack after this time, and again whenever the time has doubled."""
STARTUP_SHARE: Final = 0.8
"""The script's share of ``startupDeadlineSeconds``. Its stack has to reach the status before the pod is removed."""
TENSOR_FOLDER: Final = "tensors"
"""In the client's state folder, on each of its nodes."""
CANNOT_EVALUATE: Final = "the script cannot evaluate; pass evaluate= to script.rounds, or set spec.evaluation.modes: []"
NO_REFERENCE: Final = (
    "the script's reference is the model of initFrom, which the job has not kept, since its first client has no "
    "reference or it began before release 0.6; start a new job, or pass a ref_model"
)

_log = logging.getLogger(__name__)


def script_file(reference: str, trainer_path: str | None) -> Path:
    """Return the file of a script; raise `TrainerError` if there is none."""
    file = find_script(reference, trainer_path)
    if file is None:
        where = trainer_path or "the import path"
        remedy = "correct the path" if trainer_path else "correct the path, or add its folder to PYTHONPATH"
        raise TrainerError(f"trainer {reference}: there is no such file (looked in {where}); {remedy}")
    return file


def check_syntax(reference: str, trainer_path: str | None) -> None:
    """Raise `TrainerError` unless a script is valid Python, without running it."""
    try:
        compile(script_file(reference, trainer_path).read_bytes(), reference, "exec")
    except (OSError, SyntaxError, ValueError) as error:
        raise TrainerError(f"trainer {reference}: {one_line(error)}") from None


def check_script_job(config: ClientConfig) -> None:
    """Refuse what a script cannot do. The operator does too, but a site's privacy must not depend on it."""
    problems = {
        "it needs Linux or macOS; on Windows, use WSL 2": not IS_UNIX,
        "it has one client in each process; set clientsPerPod: 1": (config.hosts or 1) > 1,
        "it cannot serve predictions; load the result of `fedjob model pull` in your code": config.role is Role.SERVER,
        "it trains only one model; remove training.localBaseline": config.baseline,
        "it runs its own loop; remove training.vectorize": config.training and config.training.vectorize,
        "its gradients cannot be clipped; use the privacy unit Client, or a TorchTrainer": differential(
            config.privacy, PrivacyUnit.RECORD
        ),
    }
    for problem, applies in problems.items():
        if applies:
            raise SettingsError(f"trainer {config.trainer} is a script, so {problem}")


class ScriptTrainer(RemoteTrainer[StepRequest, StepResult, dict[str, list[bytes]]], Stateful):
    """Starts a script, and waits until it has reached its loop.

    Its facts have no number of examples. That is first known after a training, and announcing it from then on would
    give the job another limit of weights after a restart.

    Args:
        config: The job, with the data as this client reads them.
        find_file: Returns the script for each start, and raises if its code has changed.
        context: The client.
    """

    def __init__(self, config: ClientConfig, find_file: Callable[[], Path], context: ClientContext) -> None:
        self._config = config
        self._find_file = find_file
        self._context = context
        self._ranks = (config.torchrun_processes or 1) * (config.nodes or 1)
        self._tensor_folder = self._folder_for_tensors() if config.torchrun_processes else None
        self.state = {}
        """For each object of ``keep``, its state at each rank."""
        self._stored_files = frozenset[str]()
        """The tensors of the state that the client has stored. It repeats a step from there, whatever that has done."""
        self.initial: Params | None = None
        """The job's model of round 0, for a script whose reference it is."""
        self.plan = Plan()
        self._last_end: Params | None = {}
        """Samples of the last training's result; ``None`` once the script has been tested for an own copy."""
        self.num_test_examples: int | None = None
        self.processes = Children("the script's process")
        self._step_reader, self._step_writer = open_step_pipe()
        weakref.finalize(self, _close, self.processes, self._step_reader, self._step_writer)
        self._start(LOAD_WATCH.get())
        if config.role is Role.EVALUATOR and not self.ready.can_evaluate:
            self.processes.close()
            raise ScriptFaultError(CANNOT_EVALUATE)

    def init(self, seed: int) -> Params:  # noqa: ARG002 - the script has started with the job's seed
        """Return the model as the script has passed it to its loop."""
        return self._initial(None)

    def convert_state_dict(self, saved: Params) -> Params:
        """Return the tensors of the job's model, selected from the file that ``model.initFrom`` names."""
        return self._initial(saved)

    def save_pretrained(self, params: Params, folder: str) -> None:
        """Let a script with one process write a model as a folder for transformers."""
        self._ask([SavePretrained(params=params, folder=folder)], unwatched)

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Run the body of the script's loop once."""
        names = (*TrainingConfig.model_fields, "round", "correction")
        training = {name: object.__getattribute__(config, name) for name in names}  # without counting as read
        meter = meter_of(config)
        # Ending the script loses its caches, so a cancelled round may go on for as long as a new start would take.
        check_cancelled = patient(config.check_cancelled, self._startup_seconds)
        self._revive(reload_watch(config.check_cancelled, self._startup_seconds))

        def watch() -> None:
            check_cancelled()
            read_steps(self._step_reader, meter)

        request = StepRequest(round=config.round, params=params, training=training, plan=self.plan)
        state_before = self.state
        try:
            first = self.step(request, watch)
        finally:
            read_steps(self._step_reader, meter)  # leaves no record for the next training
        if suspects := self._suspects(first.change, may_follow_restart=config.round == 2 and bool(state_before)):
            self._check_own_copy(request, state_before, first.change, suspects, check_cancelled)
        config.check_cancelled()
        reads_of(config).update(first.training_reads)
        meter.non_finite_step = first.suspect_step
        change = first.change
        return Update(
            delta=change.delta, num_examples=first.num_examples, metrics=first.metrics, step_sizes=change.step_sizes
        )

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Call the script's ``evaluate``."""
        if not self.ready.can_evaluate:
            raise ScriptFaultError(CANNOT_EVALUATE)
        request = StepRequest(round=config.round, params=params, training=None)
        first = self.step(request, self._noting("finished its evaluation"))
        if not first.num_examples:
            raise DataError("evaluation: there are no held-out examples")
        self.num_test_examples = first.num_examples
        return first.metrics

    @property
    @override
    def facts(self) -> Facts:
        observed = self.observed
        known_device = "cpu" if observed.gpu_problem else None
        # A new process has the types of the start, so others cannot be relied on.
        halves = observed.halves if observed.halves == self.ready.observed.halves else {}
        backend = "gpu" if observed.is_on_gpu else known_device
        return Facts.model_validate({"backend": backend, "halves": halves, "only_reads": METHODS})

    @override
    def step(self, request: StepRequest, watch: Watch) -> StepResult:
        """Give each rank the request with its state, and return the result of the first."""
        self._revive()
        order = self._context.column_order
        data_bytes = sum(array.nbytes for array in request.params.values())
        request = replace(
            request,
            columns=order.wanted if order else (),
            room=shared_memory.room_for(data_bytes, len(request.params)) if request.training else None,
            reference=self._reference(),
            tensor_files=self._stored_files | self._tensor_files(),
        )
        of_others = request
        if self.ready.model.is_distributed:
            of_others = replace(request, params={}, room=None, reference=request.reference and {})
        kept_by_rank = [{name: states[rank] for name, states in self.state.items()} for rank in range(self._ranks)]
        requests = [replace(of_others if rank else request, kept=kept) for rank, kept in enumerate(kept_by_rank)]
        results: list[StepResult] = self._ask(requests, watch)
        self._note(results[0].observed)
        if request.training:
            self._keep(results)
        return results[0]

    @override
    def cancel(self) -> None:
        self.processes.kill()

    @override
    def state_dict(self) -> Mapping[str, Any]:
        self._stored_files = self._tensor_files()
        return self.state

    @override
    def load_state_dict(self, state: dict[str, Any]) -> None:
        names = [name for name in state if not name.startswith((CARRIED, UNLISTED))]
        if tuple(names) != self.ready.kept_names:
            raise TrainerError(f"it has {names}, but the script keeps {list(self.ready.kept_names)}")
        if any(len(states) != self._ranks for states in state.values()):
            raise TrainerError("it was stored with another number of ranks")
        self.state = state
        self._stored_files = self._tensor_files()

    @property
    def class_to_idx(self) -> dict[str, int] | None:
        """The numbering that the script has declared."""
        return self.ready.class_to_idx

    @property
    def device_problem(self) -> str | None:
        """The reason, if `backend` is the CPU."""
        return self.observed.gpu_problem

    def describe_tensors(self) -> ModelDescription | None:
        """Describe the job's model."""
        return self.ready.model.description

    def tensor_fates(self) -> dict[str, str]:
        """Return for each tensor whether it is shared, tied, local, constant or unread."""
        return self.ready.model.fates

    @override
    def __adapter__(self) -> Adapter:
        model = self.ready.model
        return replace(
            super().__adapter__(),
            learned_tensors=lambda: model.learned,
            frozen=lambda: model.frozen,
            has_personal_output=lambda: model.has_personal_output,
        )

    def _suspects(self, change: Change, *, may_follow_restart: bool) -> list[str]:
        """Return the tensors to test for an own copy. A repetition must not spend privacy."""
        last = self._last_end
        if last is None or not change.end or self.observed.privacy_source:
            return []
        self._last_end = change.end
        is_testable = last or (may_follow_restart and self._config.clients != 1)  # a pod may serve only one round
        return suspect_tensors(change, last) if is_testable else []

    def _check_own_copy(
        self, request: StepRequest, before: dict[str, list[bytes]], change: Change, names: list[str], watch: Watch
    ) -> None:
        """Raise `ScriptFaultError` if a pass has ignored the global model. Its repetitions leave no state."""

        def repeat(params: Params, *, has_state: bool = True, spoils: bool = False) -> Params:
            _log.info("repeating the pass%s, to test that it uses the global model", " from NaN" if spoils else "")
            self.state = before if has_state else {}
            end = self.step(replace(request, params=params), watch).change.end
            if spoils:
                self.processes.close()
            return end

        after = self.state
        self._stored_files |= self._tensor_files()
        try:
            is_ignored = ignores_model(request.params, change, names, repeat)
        except TrainerError:  # as scikit-learn raises for NaN; the next step has a new process
            is_ignored = False
        finally:
            self.state = after
            read_steps(self._step_reader, StepMeter())
        if is_ignored:
            raise ScriptFaultError(MODEL_IGNORED)
        self._last_end = None

    def _tensor_files(self) -> frozenset[str]:
        return frozenset(tensor_file(state) for states in self.state.values() for state in states)

    def _folder_for_tensors(self) -> Path:
        if self._context.state_folder is not None:
            return self._context.state_folder / TENSOR_FOLDER
        folder = tempfile.mkdtemp(prefix="fedjob-tensors-")
        weakref.finalize(self, shutil.rmtree, folder, ignore_errors=True)
        return Path(folder)

    def _start(self, watch: Watch = unwatched) -> None:
        self.processes.close()
        config = self._config
        file = self._find_file()
        launch = Launch(
            context=replace(self._context, data=config.data, shared_data=None),
            folders=tuple(filter(None, (config.trainer_path or "").split(os.pathsep))),
            client_pid=os.getpid(),
            has_origin=config.has_origin,
            is_private=differential(config.privacy, PrivacyUnit.CLIENT) is not None,
            ranks=self._ranks if config.torchrun_processes else None,
            nodes=config.nodes or 1,
            tensor_folder=self._tensor_folder,
            step_pipe=self._step_writer,
            shared_memory=shared_memory.create(),
            shared_disk=shared_memory.create_on_disk(self._context.state_folder),
        )
        began = time.monotonic()
        limit_seconds = STARTUP_SHARE * (config.startup_seconds or math.inf)
        arguments = config.args if config.nodes else script_arguments(config.args, launch.context)
        start_script(self.processes, [str(file), *arguments], launch, watch, limit_seconds)
        self.ready: Ready = self._answers(self._noting("reached script.rounds", limit_seconds, watch))[0]
        shared_memory.use_disk(is_sharded=self.ready.model.is_sharded)
        self._has_loaded = False
        """True once the process has got a model from the job."""
        self._startup_seconds = time.monotonic() - began
        self._note(self.ready.observed)

    def _initial(self, saved: Params | None) -> Params:
        facts = self.ready.model
        if saved is None and self._has_loaded and not facts.keeps_initial:
            self._start()
        room = shared_memory.room_for(facts.data_bytes, facts.tensors) if saved is None else None
        others = [Initialize(saved=None if saved is None else {})] * (self._ranks - 1)
        answers: list[Params] = self._ask([Initialize(saved=saved, room=room), *others], unwatched)
        return answers[0]

    def _revive(self, watch: Watch = unwatched) -> None:
        if not self.processes.are_alive:
            _log.warning("starting the script again, since its process has ended")
            self._start(watch)

    def _reference(self) -> Params | None:
        """Return the job's initial model for the first step of a process that has it as its reference."""
        description = self.ready.model.description
        if self._has_loaded or not (description and description.is_reference):
            return None
        if self.initial is None:
            raise ScriptFaultError(NO_REFERENCE)
        return self.initial

    def _keep(self, results: Sequence[StepResult]) -> None:
        first = results[0]
        if first.num_examples and any(result.change.checksum != first.change.checksum for result in results):
            self.processes.close()
            raise _MisuseError(
                "the script's processes have different weights after a round, so the work of all but one would be "
                "lost; train through DistributedDataParallel, or remove torchrunProcesses"
            )
        kept_names = dict.fromkeys(name for result in results for name in result.kept)
        self.state = {name: _stored_once([result.kept.get(name, b"") for result in results]) for name in kept_names}

    def _ask(self, requests: Sequence[object], watch: Watch) -> list[Any]:
        self._revive()
        self._has_loaded |= not isinstance(requests[0], Initialize)
        self.processes.send(requests)
        return self._answers(watch)

    def _answers(self, watch: Watch) -> list[Any]:
        try:
            return self.processes.answers(watch)
        except BaseException as error:
            if isinstance(error, KeyboardInterrupt):  # Ctrl-C reaches only this process
                _log.warning("interrupting the script%s. It is here:\n%s", *self.processes.stacks())
            self.processes.close()
            raise

    def _note(self, observed: Observed) -> None:
        self.observed = observed
        reads_of(self._context.data).update(observed.data_reads)
        for cause in observed.nondeterminism:
            nondeterminism.note(cause)
        if observed.privacy_source:
            mark_private(observed.privacy_source)
        if self._context.column_order and observed.columns:
            self._context.column_order.found = observed.columns

    def _noting(self, goal: str, limit_seconds: float = math.inf, outer: Watch = unwatched) -> Watch:
        """Return a watch that logs where a slow script is, and raises `TrainerError` at the limit of its start."""
        began = time.monotonic()
        next_note_seconds = FIRST_NOTE_SECONDS

        def watch() -> None:
            nonlocal next_note_seconds
            outer()
            seconds = time.monotonic() - began
            if seconds < min(next_note_seconds, limit_seconds):
                return
            next_note_seconds = 2 * seconds
            place, stack = self.processes.stacks()
            problem = f"the script has not {goal} after {seconds:.0f} s{place}"
            if seconds >= limit_seconds:
                remedy = "if it needs longer, raise spec.startupDeadlineSeconds"
                raise _MisuseError(f"{problem}; {remedy}") from RemoteError(f"it is here:\n{stack}")
            _log.info("%s. It is here:\n%s", problem, stack)

        return watch


def _close(processes: Children, *descriptors: int) -> None:
    processes.close()
    for descriptor in descriptors:
        os.close(descriptor)


def _stored_once(states: list[bytes]) -> list[bytes]:
    """Let ranks share an equal state, such as their optimizer's. Pickle writes one object only once."""
    return [states[0] if state == states[0] else state for state in states]
