"""The parent class of all fine-tuning trainers: it loads a pretrained model, trains it, and saves the result.

The files of the base have been checked before. A subclass says which class of transformers loads the base, and how
examples become a batch. The client runs these trainers like a user's `TorchTrainer`. ``context.once`` computes a value
once for all clients in a process.
"""

import copy
import gc
import logging
import os
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar, Final, Literal

import torch
import transformers
from typing_extensions import override

from fedjob_client._adapter import METHODS, Adapter
from fedjob_client.errors import ClientError, GpuOutOfMemoryError, SettingsError, one_line
from fedjob_client.torch._stepper import TYPES, check_precision, in_precision
from fedjob_client.torch._trainer import TorchTrainer
from fedjob_client.trainer import ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._registry.training_defaults import training_defaults
from fedjob_protocol._runtime.environment import HUB_KERNELS_VARIABLE
from fedjob_protocol.config import Role
from fedjob_workloads._finetuning.declaration import PretrainedParameters
from fedjob_workloads._finetuning.trainers.bases import PinnedBase
from fedjob_workloads._finetuning.trainers.defaults import learning_rate
from fedjob_workloads._finetuning.trainers.lora import widen_trained_tensors, with_adapters
from fedjob_workloads._finetuning.trainers.recomputation import start_recomputing

SplitName = Literal["train", "test"]
NO_REMOTE_CODE: Final = {"trust_remote_code": False, "local_files_only": True}
"""Arguments of every ``from_pretrained``."""

_log = logging.getLogger(__name__)


class PretrainedTrainer(TorchTrainer, ABC):
    """Fine-tunes a model of transformers. A batch is a dict of the module's arguments, and ``labels``.

    Raises:
        ClientError: The base cannot be loaded, or does not fit the model or the data.
    """

    splits_batches = True
    auto_class: ClassVar[str]
    """The class of transformers that finds the module for a base."""
    evaluation_rows: ClassVar[int] = 32
    """Examples in a batch that is not trained on. The usual number is too large for these models."""
    __has_common_model__ = True

    def __init__(self, context: ClientContext, base: PinnedBase, settings: PretrainedParameters) -> None:
        self.data = context.load_data()
        self.context = context
        self.base = base
        self.base_digest = base.digest
        self._lora = settings.lora
        self._rate_factor = 1.0
        if settings.adapt_rate:
            model = context.model
            rate = learning_rate(model.name, model.parameters, base)
            self._rate_factor = rate / training_defaults(model.name, model.parameters, None)["learning_rate"]
            _log.info("adaptRate multiplies the learning rate by %g", self._rate_factor)
        self._base_type = settings.lora.base_type if settings.lora else None
        self._check_data()
        os.environ.setdefault("TOKENIZERS_PARALLELISM", "false")  # it would use all cores, not only this client's
        os.environ.setdefault(HUB_KERNELS_VARIABLE, "NO")  # also in the programs that export and predict
        with self._base_folder() as folder:
            # Once, since a base of timm reads the names of ImageNet's classes each time.
            self._config = context.once(("base's config", self.data.num_classes), lambda: self._load_config(folder))
            self.processor = self._load_processor(folder, copy.deepcopy(self._config))
        if self._lora:
            vars(self)["shared"] = "trainable"  # send no frozen tensors; `shared` is declared as a class variable
        super().__init__(context)
        with torch.no_grad():
            context.once("the base computes", self._try_out)
        self.model.train()

    @abstractmethod
    def _check_data(self) -> None:
        """Raise `ClientError` if the data are of another kind than the model learns from."""

    @abstractmethod
    def _load_processor(self, folder: Path, config: Any) -> Any:
        """Return the tokenizer or image processor."""

    @abstractmethod
    def _try_out(self) -> None:
        """Raise `SettingsError` unless the module, which is in evaluation mode, computes as the trainer expects."""

    @abstractmethod
    def _batch(self, items: Sequence[Any]) -> dict[str, Any]:
        """Return the tensors for some examples. Training, evaluation and prediction all use it."""

    def _load_config(self, folder: Path) -> Any:
        return transformers.AutoConfig.from_pretrained(folder, **NO_REMOTE_CODE)

    def _renew_head(self, model: Any, absent: set[str]) -> list[str]:  # noqa: ARG002 - for classifiers
        """Initialise the layers that are specific to the job's classes, and return the names of all new layers.

        ``absent`` has the names of the parameters for which the base has no weights of the right shape.
        """
        return []

    def _prepare_export(self, model: Any) -> None:
        """Add the settings that predictions need to the module that is about to be saved."""

    def _rows(self, split: SplitName) -> Sequence[int]:
        """Return the positions of the examples that can be used."""
        return range(len(getattr(self.data, split)))

    def _in_base_type(self) -> AbstractContextManager[Any]:
        """Return the context for each call of the module, in which a base of 16 bits fits its layers of 32."""
        return in_precision(self.device, self._base_type)

    @contextmanager
    def _base_folder(self) -> Iterator[Path]:
        """Give the folder of the base, and explain the errors of reading it."""
        try:
            with _quiet(), self.base.isolated() as folder:
                yield folder
        except (ClientError, MemoryError):
            raise
        except Exception as error:  # transformers raises errors of many types
            raise SettingsError(
                f"base {self.base.base}: transformers cannot load it as {self.context.model.name} "
                f"({one_line(error)[:300]}); choose another base"
            ) from error

    @override
    def make_model(self) -> Any:
        if self.context.role is Role.TRAINER:  # a finished model predicts on any card, if slowly
            check_precision(self.device, self._base_type, "model.parameters.lora.baseType")
        # Never the type of the files: small steps would vanish in the 16 bits that many bases are stored in.
        dtype = TYPES[self._base_type] if self._base_type else torch.float32
        with self._base_folder() as folder:
            model, loading_info = getattr(transformers, self.auto_class).from_pretrained(
                folder,
                config=copy.deepcopy(self._config),
                dtype=dtype,
                use_safetensors=True,
                ignore_mismatched_sizes=True,
                output_loading_info=True,
                **NO_REMOTE_CODE,
            )
        model.name_or_path = self.base.base
        model.config.name_or_path = self.base.base
        misshapen = {name for name, *_shapes in loading_info["mismatched_keys"]}
        parameter_names = {name for name, _ in model.named_parameters(remove_duplicate=False)}
        absent = {*loading_info["missing_keys"], *misshapen} & parameter_names  # without buffers
        new_layers = self._renew_head(model, absent)
        new_prefixes = tuple(f"{name}." for name in new_layers)
        untrained = sorted(key for key in absent if not key.startswith(new_prefixes))
        if untrained:
            raise SettingsError(
                f"base {self.base.base}: has no weights for {shortened(untrained, 3)}, which would be random; choose a "
                f"base that was trained for {self.context.model.name}"
            )
        if self._lora:
            model = with_adapters(model, self._lora, new_layers)
        if self._base_type:
            widen_trained_tensors(model)
        return model.eval()

    @override
    def make_loader(self, split: SplitName, batch_size: int, generator: Any = None) -> Iterable[Any]:
        examples = getattr(self.data, split)

        def collate(rows: list[int]) -> dict[str, Any]:
            labels = torch.from_numpy(examples.y[rows])
            batch = self._batch([examples.x[row] for row in rows])
            return {"labels": labels} | batch  # a language model's batch has its own labels, which win

        is_training = split == "train"
        size = batch_size if is_training else self.evaluation_rows
        loader: Iterable[Any] = torch.utils.data.DataLoader(
            self._rows(split), size, shuffle=is_training, generator=generator, collate_fn=collate
        )
        return loader

    @override
    def make_optimizer(self, parameters: Iterable[Any], config: TrainConfig) -> Any:
        optimizer = super().make_optimizer(parameters, config)
        for group in optimizer.param_groups:
            group["lr"] *= self._rate_factor
            if config.optimizer.name != "SGD":
                group["fused"] = True  # on the CPU, a plain step of Adam takes nearly as long as a small batch
        return optimizer

    @override
    def __adapter__(self) -> Adapter:
        return replace(
            super().__adapter__(),
            keeps_nothing=True,
            only_reads=METHODS,  # all subclasses are ours, and none changes the arrays that it is given
            epoch_size=lambda loader: len(loader.dataset),  # in examples, although a language model counts tokens
        )

    @override
    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train. If the GPU's memory runs out, begin again with gradient checkpointing, which gives the same bits."""
        try:
            with without_nan_filling():
                return super().train(params, config)
        except GpuOutOfMemoryError as error:
            if not start_recomputing(self.model):
                remedy = "lower training.batchSize and raise gradientAccumulation, or use mixedPrecision or lora"
                raise GpuOutOfMemoryError(f"{error}; {remedy}") from error
        _log.warning("the GPU's memory has run out; training again with gradient checkpointing, which is slower")
        gc.collect()  # the traceback has held the activations
        torch.cuda.empty_cache()
        return self.train(params, config)

    @override
    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        with without_nan_filling():
            return super().evaluate(params, config)

    def save_pretrained(self, params: Params, folder: Path, class_names: Sequence[str] | None = None) -> None:
        """Write a folder that ``transformers.pipeline`` loads: weights with merged adapters, labels and processor."""
        self.load(params)
        model = self.model
        if self._lora:
            model = copy.deepcopy(model)
            if self._base_type:  # merging in 16 bits would round much of the adapters away
                model = model.cpu().float()
            model = model.merge_and_unload()
        if class_names is not None and self.data.num_classes is not None:
            name_classes(model.config, class_names)
        self._prepare_export(model)
        with self._base_folder() as source:  # some tokenizers copy a file of the base
            processor = self._load_processor(source, model.config)
            with _write_errors():
                model.save_pretrained(folder)
                processor.save_pretrained(folder)


def name_classes(config: Any, names: Sequence[str]) -> None:
    """Replace the classes of a configuration."""
    config.id2label = dict(enumerate(names))
    config.label2id = {name: label for label, name in enumerate(names)}


@contextmanager
def without_nan_filling() -> Iterator[None]:
    """Keep PyTorch's deterministic mode from filling each new tensor with NaN, which takes up to a fifth of a step.

    That only guards against code that reads a tensor before it is written.
    """
    settings: Any = torch.utils.deterministic
    before = settings.fill_uninitialized_memory
    settings.fill_uninitialized_memory = False
    try:
        yield
    finally:
        settings.fill_uninitialized_memory = before


@contextmanager
def _write_errors() -> Iterator[None]:
    """Keep a failure to write from being blamed on the base."""
    try:
        yield
    except Exception as error:  # safetensors has its own errors for a full disk
        raise ClientError(f"the model cannot be written: {one_line(error)}") from error


@contextmanager
def _quiet() -> Iterator[None]:
    """Hide progress bars, and the report about the new head, which `make_model` checks itself."""
    logs = transformers.utils.logging
    level = logs.get_verbosity()
    logs.disable_progress_bar()
    logs.set_verbosity_error()
    try:
        yield
    finally:
        logs.set_verbosity(level)
