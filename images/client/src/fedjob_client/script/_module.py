"""A script's PyTorch module as the job's model, under the rules of `TorchTrainer`.

Each tensor has a `Fate`: shared with the job, local to the client, or constant. Unlike with `TorchTrainer`, a shared
tensor with several names is in the job's model once; its further names are *aliases*.
"""

import sys
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from typing import Any, Final, NamedTuple

import torch

from fedjob_client._instrumentation.watched_settings import WatchedConfig, reads_of
from fedjob_client._remote.shared_memory import Room
from fedjob_client._scripts.messages import Change, Launch, ModelFacts
from fedjob_client.errors import ArchitectureError, ScriptFaultError, TrainerError, _MisuseError
from fedjob_client.script._carried import Carried
from fedjob_client.script._model import Finish, Sharing
from fedjob_client.script._placement import fix_order_of_sums, gpu_problem
from fedjob_client.script._pretrained_files import with_files
from fedjob_client.script._schedules import slowed
from fedjob_client.script._sharding import check_sharding
from fedjob_client.script._watch.census import Census, reshard
from fedjob_client.script._watch.copies import CopyWatch
from fedjob_client.script._watch.evaluations import EvaluationWatch
from fedjob_client.script._watch.passes import PassWatch
from fedjob_client.script._watch.samples import sample, samples_of
from fedjob_client.torch import _blocks as blocks
from fedjob_client.torch import _state_dict as state_dict
from fedjob_client.torch import _tensor_roles as roles
from fedjob_client.torch._determinism import reproducible
from fedjob_client.torch._device import ELSEWHERE, choose_device, devices_of_steps
from fedjob_client.torch._difference import TensorSnapshot, packed_for
from fedjob_client.torch._frozen import has_personal_output, is_of_layer, sketch_of
from fedjob_client.torch._internals import Feature, require
from fedjob_client.torch._proximal import each_step
from fedjob_client.torch._tensors import (
    _borrowed,
    as_array,
    fingerprint,
    halves_of,
    parameters_in,
    state_of,
    stored_bytes,
    stored_view,
    tensors_of,
)
from fedjob_client.trainer import Array, Params, check_shapes
from fedjob_protocol._numerics.packed_arrays import PackedArrays
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol.config import Device

_SCRIPT_WORDS: Final = {
    "in make_model": "before script.rounds",
    "make_model has": "the script has",
    "in the trainer's also_shared": "in also_shared of script.rounds",
    "in the trainer": "in script.rounds",
    ", and keep a wrapper of the module in another variable than self.model": "",
    "self.model": "the model",
    "in fit": "in the loop",
}
"""The places that remedies name in a `TorchTrainer`, and their counterparts in a script."""


@contextmanager
def _in_script_words() -> Iterator[None]:
    try:
        yield
    except (TrainerError, ArchitectureError) as error:
        message = str(error)
        for ours, theirs in _SCRIPT_WORDS.items():
            message = message.replace(ours, theirs)
        error.args = (message,)
        raise


class Start(NamedTuple):
    """The model with which a training has begun."""

    sample: Callable[[str], Array]
    """Returns some values of a tensor."""
    delta: Callable[[Mapping[str, Any], Room], Params]
    """Returns the update that leads from it to the trained tensors."""


class ModuleModel:
    """A `ScriptModel` for a module without its wrappers, which each rank holds whole and loads for itself."""

    def __init__(self, module: Any, keep: Sequence[Any], sharing: Sharing, launch: Launch, census: Census) -> None:
        require(Feature.TRAINER)
        check_sharding(module, census)
        self._fsdp_modules = census.fsdp_modules
        self._module = module
        self._launch = launch
        self._shared = sharing.shared or ("trainable" if _has_adapter(module) else "all")
        exclude = launch.context.model.exclude
        with _in_script_words():
            self._entries = roles.assign(module, shared=self._shared, also_shared=sharing.also_shared, exclude=exclude)
        self._aliases = roles.aliases_of(tensors_of(module), self._entries)
        sent = [entry for entry in self._entries if entry.is_trained and entry.name not in self._aliases]
        self._keys = {entry.name: entry.key for entry in sent}
        """The module's names of the shared and local tensors, by their names in the job."""
        self._local = {entry.name for entry in sent if entry.fate is roles.Fate.LOCAL}
        tensors = self._tensors()
        self._lacks_tokens = _lacks_new_tokens(module, tensors.values())
        self._constants = roles.constants_of(module, self._entries)
        self.carried = Carried(module, keep, census)
        self._passes = PassWatch(module, [*keep, *self.carried.unlisted], census)
        self._evaluations = EvaluationWatch(module, tensors, census)
        self._copies = CopyWatch(tensors, census, sharing.independent) if launch.has_origin else None
        self._sharing = sharing
        self._stepped_on: set[str] = set()
        if launch.context.device is Device.GPU and self.device() == "cpu":
            choose_device(Device.GPU)  # raises if the script has fallen back to the CPU for lack of one
        if (launch.ranks or 1) > 2:
            fix_order_of_sums()

    @property
    def is_watched(self) -> bool:
        """True once an optimizer of PyTorch has stepped."""
        return self._passes.has_stepped

    def weights(self) -> Iterable[Any]:
        """Yield the shared and local tensors. Only a script that keeps something asks for them."""
        yield from self._tensors().values()

    def facts(self) -> ModelFacts:
        """Describe the model. A site leaves out its constant tensors, since they may hold its data."""
        module = self._module
        entries = self._entries
        is_partial = self._shared == "trainable"
        with_constants = not self._launch.context.is_member
        description = state_dict.describe(module, entries, is_partial=is_partial, with_constants=with_constants)
        if not self._launch.rank and _can_be_exported(description, entries):
            description = with_files(description, module, is_member=self._launch.context.is_member)
        tensors = self._tensors()
        halves = {name: dtype for name, dtype in (description.halves or {}).items() if name in tensors}
        return ModelFacts(
            description=description.model_copy(update={"aliases": self._aliases or None, "halves": halves or None}),
            fates={entry.name: "tied" if entry.name in self._aliases else entry.fate.value for entry in entries},
            learned=tuple(entry.name for entry in entries if entry.is_trained and not entry.is_buffer),
            frozen=sketch_of(module, entries) if is_partial else None,
            has_personal_output=has_personal_output(module, entries),
            presets=tuple(self._presets()),
            tensors=len(tensors),
            data_bytes=sum(map(stored_bytes, tensors.values())),
        )

    def device(self) -> str:
        """Return the name of the first GPU that has a parameter, or ``cpu``."""
        names = (str(item.device) for item in parameters_in(self._module) if not item.is_cpu)
        return next((name for name in names if name != "meta"), "cpu")

    def gpu_problem(self) -> str | None:
        """Return why the model trains on the CPU, if that is known. A framework may move it there only afterwards."""
        problem = gpu_problem(self._launch.context.device) if self.device() == "cpu" else None
        # A frozen part, which is not shared, may be all that needs the GPU. Trying a GPU takes far less than 1 MiB.
        if problem is None and self._stepped_on - {ELSEWHERE} == {"cpu"} and torch.cuda.max_memory_allocated() < 2**20:
            return "the script trains its model on the CPU; move it to script.context().device"
        return problem

    def halves(self) -> dict[str, str]:
        """Return the tensors in 16 bits."""
        halves = halves_of(tensors_of(self._module))  # a pass without examples may have removed some
        return {name: halves[key] for name, key in self._keys.items() if key in halves}

    def copies(self, room: Room, names: Container[str] | None = None) -> Params:
        """Return copies of the tensors."""
        tensors = self._tensors().items()
        return {name: room.copy(as_array(value)) for name, value in tensors if names is None or name in names}

    def converted(self, saved: Params) -> Params:
        """Return the job's tensors from a state dict."""
        return self._converted(saved)

    def load(self, params: Params) -> None:
        """Set some of the job's tensors."""
        _copy_into(self._tensors(), params)

    @contextmanager
    def training(self, params: Params, config: WatchedConfig, room: Room) -> Iterator[Finish]:
        """Load the job's model, and let the script's optimizers add FedProx's term or Scaffold's correction."""
        if self._lacks_tokens:  # a check at the start would keep the script from exporting a model
            raise ScriptFaultError(
                "the adapter would lack the embeddings of tokens that the script has added; train them with PEFT's "
                "modules_to_save or trainable_token_indices, or name them in also_shared"
            )
        torch.backends.cudnn.benchmark = False  # it chooses kernels by their timing, so differently in each process
        tensors = self._tensors()
        start = self._start(tensors, params, config)
        shared = {name: value for name, value in tensors.items() if name not in self._local}
        has_finished = False
        needs_term = bool(config.proximal_mu)
        factor = object.__getattribute__(config, "rate_factor")  # this must not count as the script's read

        def finish(has_examples: bool) -> Change:  # noqa: FBT001 - its one argument
            nonlocal has_finished
            reshard(self._fsdp_modules)
            if not self._agreed(has_examples=has_examples):
                return Change()
            has_finished = True
            if needs_term and not term.was_added:
                raise _MisuseError("strategy is FedProx, but no optimizer of torch.optim stepped the model; use one")
            copies.close()
            with _in_script_words():
                state = state_of(self._module)
                self._check_tensors(state)
                watch.close()
                self.carried.drop_used_gradients()  # frees memory for the difference
                delta = start.delta(self._tensors(state), room)
                step_sizes = term.corrected.sizes() if term.corrected else None
            end = {} if self.is_watched else samples_of(self._tensors(state))
            began = {name: start.sample(name) for name in end}
            return Change(delta=delta, step_sizes=step_sizes, checksum=self._checksum(), start=began, end=end)

        with (
            self.carried.schedules.following(config.round),
            slowed(factor, reads_of(config)) if factor < 1 else nullcontext(),
            reproducible(),
            each_step(config, self._module.parameters(), shared) as term,
            ExitStack() as watch,
            ExitStack() as copies,
        ):
            watch.enter_context(self.carried.watching_steps())
            self._stepped_on = watch.enter_context(devices_of_steps(self._module))
            watch.enter_context(self._passes.watching(tensors, start.sample, self.carried.notes))
            if self._copies and config.round == 1:
                copies.enter_context(self._copies.watching(tensors))
            # The hooks add these. A script that would add them too must not see them.
            object.__setattr__(config, "proximal_mu", 0.0)
            object.__setattr__(config, "correction", None)
            yield finish
        if not has_finished:  # a pass without examples
            self.carried.drop_used_gradients()

    @contextmanager
    def evaluating(self, params: Params) -> Iterator[None]:
        """Load the job's model, in evaluation mode and without gradients."""
        torch.backends.cudnn.benchmark = False
        tensors = self._tensors()
        self._load(tensors, params)
        self._module.eval()
        with reproducible(), torch.no_grad(), self._evaluations.watching(tensors):
            yield
        reshard(self._fsdp_modules)

    def _tensors(self, state: Mapping[str, Any] | None = None) -> dict[str, Any]:
        """Return the shared and local tensors, by their names in the job. ``state`` saves taking the state dict."""
        tensors = tensors_of(self._module, state)
        return {name: tensors[key] for name, key in self._keys.items()}

    def _converted(self, saved: Params, read: Callable[[str], Any] | None = None) -> Params:
        with _in_script_words():
            params = state_dict.converted(self._module, self._entries, saved, read)
        return {name: array for name, array in params.items() if name not in self._aliases}

    def _start(self, tensors: Mapping[str, Any], params: Params, config: WatchedConfig) -> Start:  # noqa: ARG002 - for subclasses
        """Load the job's model for a training."""
        snapshot = TensorSnapshot(tensors, params, is_only_copied=True, packed=self._load(tensors, params))
        return Start(
            sample=lambda name: sample(params[name]),
            delta=lambda trained, room: snapshot.changes(trained, room.empty)[0],
        )

    def _load(self, tensors: Mapping[str, Any], params: Params) -> PackedArrays | None:
        """Begin a step with the job's model, and return that if it was loaded in blocks."""
        if packed := packed_for(tensors, params):
            blocks.load(tensors, packed)
            return packed
        self._check_fit(tensors, params)
        _copy_into(tensors, params)
        self._load_extra_state(tensors)
        return None

    def _check_fit(self, tensors: Mapping[str, Any], params: Params) -> None:
        shapes = {name: stored_view(value) for name, value in tensors.items()}
        check_shapes(params, shapes, "the job's model does not fit the script's")

    def _load_extra_state(self, tensors: Mapping[str, Any]) -> None:
        if extra := {name: value for name, value in tensors.items() if name.endswith("_extra_state")}:
            self._module.load_state_dict(extra, strict=False)  # get_extra_state may have returned a copy

    def _agreed(self, *, has_examples: bool) -> bool:
        """Return whether this rank has to compute an update."""
        return has_examples

    def _presets(self) -> Iterator[str]:
        """Yield the shared tensors that a script may have computed from its data, such as the weights of classes."""
        tensors = self._tensors()
        measured = {id(item) for layer in self._module.modules() if _measures(layer) for item in layer.buffers()}
        for entry in self._entries:
            value = tensors.get(entry.name)
            if entry.fate is not roles.Fate.SHARED or value is None or value.requires_grad or id(value) in measured:
                continue
            is_preset = entry.is_buffer or not is_of_layer(self._module, entry.key, value)
            if is_preset and not self._sharing.names(entry.key):
                yield entry.name

    def _check_tensors(self, state: Mapping[str, Any]) -> None:
        """Raise `TrainerError` if the training has changed something that the job's model would lose."""
        if changed := roles.changed_constants(self._module, self._entries, self._constants, state):
            raise roles.lost_error(changed)
        aliases = roles.aliases_of(tensors_of(self._module, state), self._entries) if self._aliases else {}
        if untied := sorted(self._aliases.items() - aliases.items()):
            alias, name = untied[0]
            raise TrainerError(f"the training has untied {alias} from {name}; do that before script.rounds")

    def _checksum(self) -> int:
        if self._launch.ranks is None:
            return 0
        return hash(tuple(fingerprint(value).checksum for value in self._tensors().values() if value.requires_grad))


def _copy_into(tensors: Mapping[str, Any], params: Params) -> None:
    with torch.no_grad():
        for name, array in params.items():
            tensors[name].copy_(_borrowed(array, tensors[name]))


def _measures(layer: Any) -> bool:
    """Return whether a layer has running statistics, which a checkpoint rightly replaces."""
    return bool(getattr(layer, "track_running_stats", False))


def _can_be_exported(description: ModelDescription, entries: Sequence[roles.Entry]) -> bool:
    """Return whether the job will have all tensors that ``save_pretrained`` writes, under the same names."""
    if description.loading != "Peft":
        return description.loading == "Whole"
    config = description.adapter_config
    sent = {name for constant in description.constants for name in constant.names}
    frozen = {entry.name for entry in entries if entry.fate is roles.Fate.CONSTANT and entry.name != entry.key}
    return config is not None and "num_virtual_tokens" not in config and frozen <= sent


def _has_adapter(module: Any) -> bool:
    return "peft" in sys.modules and any(hasattr(layer, "peft_config") for layer in module.modules())


def _lacks_new_tokens(module: Any, trained: Iterable[Any]) -> bool:
    """Return whether an adapter's pretrained base has got a larger vocabulary, and the job lacks its embeddings."""
    base = module.get_base_model() if roles.is_adapter(module) else None
    if base is None or not getattr(base, "name_or_path", None):
        return False
    size = getattr(base.config.get_text_config(), "vocab_size", None)
    tokens = [layer for layer in base.modules() if size and getattr(layer, "num_embeddings", None) == size]
    embeddings = [item for layer in tokens for item in layer.parameters()]
    trains_tokens = getattr(module.active_peft_config, "trainable_token_indices", None)
    if not embeddings or trains_tokens or not set(trained).isdisjoint(embeddings):
        return False
    try:
        saved = type(base.config).from_pretrained(base.name_or_path, local_files_only=True)
    except OSError:  # the script has removed the folder, or has loaded another revision
        return False
    return bool(saved.get_text_config().vocab_size < size)
