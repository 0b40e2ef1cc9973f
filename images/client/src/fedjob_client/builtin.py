"""The trainer of the built-in regressions and small networks, for a job that names a model and no trainer.

A model supplies shapes, gradients and outputs. `BuiltinTrainer` adds a client's data, the choice between CPU and GPU,
the loop over batches, and the metrics. Users may subclass it, so its own attributes begin with two underscores.

For a table, the *preparation* is the encoding and scaling on which all sites have agreed before round 1.
"""

import math
from collections.abc import Mapping
from functools import cached_property
from types import MappingProxyType
from typing import Any, Final

import numpy as np
from typing_extensions import override

from fedjob_client._adapter import Adapted, Adapter
from fedjob_client._cuda.choice import TrainOnGpu, checked_gpu_training, choose_training
from fedjob_client._datasets.sparse import is_sparse
from fedjob_client._instrumentation.sgd import StepSize, needs_sgd
from fedjob_client._models.cnn import Cnn
from fedjob_client._models.family import Family, built_in_model
from fedjob_client._models.linear import Gram, LinearRegression, gram_pays
from fedjob_client._models.logistic import FusedGradient, LogisticRegression, kernel_pays
from fedjob_client._models.model import (
    Gradient,
    GradientDescent,
    Model,
    Shapes,
    Sums,
    Validate,
    descend,
    epochs_of,
    optimizer_settings,
    steps_of,
)
from fedjob_client._models.ranking import class_metrics, class_sums, concordance_sums
from fedjob_client._models.softmax import known_classes
from fedjob_client._models.weighted import weighted_gradient
from fedjob_client.data.dataset import Dataset, Split, random_generator
from fedjob_client.errors import DataError, SettingsError, TrainerError
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.patients import count_patients, patient_total
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.aggregator_api import MAX_LABELS
from fedjob_protocol.config import Device, Role
from fedjob_protocol.training import SgdParameters

EVALUATION_ROWS: Final = 4096
"""Examples that are evaluated at a time."""
COMPILED_CNN_WORK: Final = 2_000_000_000
"""From this many multiplications in convolutions, compiling the kernels saves more time than it takes."""
EVALUATION_SHARE: Final = 3
"""Ratio of the time to train on an example to the time to evaluate it."""
WEIGHTS_NEED_CPU: Final = "data.parameters.classWeights work on the CPU only"


def make_model(name: str, parameters: Mapping[str, Any] = MappingProxyType({})) -> Model:
    """Create a built-in model from ``model.name`` and ``model.parameters``; raise `SettingsError` if one is unknown."""
    if name not in MODELS:
        raise SettingsError(f"model.name: {name!r} is not known; known: {', '.join(MODELS)}; or name a trainer")
    if data_set := model_traits(name).data_set:
        raise SettingsError(f"model.name: {name} is trained by PyTorch, and only in a job with the data set {data_set}")
    if algorithm := model_traits(name).algorithm:
        raise SettingsError(f"model.name: {name} needs the algorithm {algorithm}, and a job with the data set table")
    return built_in_model(name, parameters)


class BuiltinTrainer(Adapted):
    """Trains a built-in model; implements `fedjob_client.trainer.Trainer`.

    Args:
        model: The model.
        dataset: The client's data.
        device: Device to train on. Evaluations and predictions use the CPU.
        threads: Number of threads of the convolutional network.
        validates: Report metrics over the held-out examples after each epoch.
    """

    __preparation: Preparation | None = None
    __min_cell = 1
    """A table's metrics, and the bins of its scores, have to cover at least this many patients."""
    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, see `fedjob_protocol._numerics.scores`."""

    def __init__(
        self,
        model: Model,
        dataset: Dataset,
        *,
        device: Device = Device.CPU,
        threads: int = 1,
        validates: bool = False,
    ) -> None:
        self.__model = model
        self.dataset = dataset
        self.__device = device
        self.__threads = threads
        self.__validates = validates

    @classmethod
    def from_context(cls, context: ClientContext) -> "BuiltinTrainer":
        """Create the trainer of a job.

        Raises:
            SettingsError: The model or one of its parameters is unknown, or it does not support the required GPU.
            GpuUnavailableError: A GPU is required, and none can be used.
            DataError: The data cannot be read, or do not fit the model.
        """
        model = make_model(context.model.name, context.model.parameters)
        device = context.device if context.role is Role.TRAINER else Device.CPU
        trainer = cls(model, context.load_data(), device=device, threads=context.threads, validates=context.is_member)
        trainer.__preparation = context.preparation
        if model_traits(context.model.name).needs_table and context.preparation is None:
            raise SettingsError(f"model {context.model.name}: needs the data set table")
        if context.role is Role.TRAINER:
            trainer.__min_cell = context.disclosure.min_cell if context.disclosure else 1
            trainer.__check_size(context.max_model_bytes)
        if device is not Device.CPU:
            trainer.__choose_once(context)  # reports errors at the start
        return trainer

    def __choose_once(self, context: ClientContext) -> None:
        """Choose the device. Further clients in this process follow the first one, without its checks and log lines."""
        problem = context.once(("built-in device", self.__device), lambda: self.__choice[1])
        has_chosen = "_BuiltinTrainer__choice" in vars(self)  # where the cached property is stored
        if not has_chosen:
            gpu = None if problem else checked_gpu_training(self.__model, self.__train, self.dataset.num_classes)
            self.__choice = gpu, problem

    @property
    def backend(self) -> str:
        """The device that trains: ``cpu`` or ``gpu``."""
        return "cpu" if self.__gpu is None else "gpu"

    @property
    def device_problem(self) -> str | None:
        """The reason why ``device: Auto`` gave the CPU."""
        _, problem = self.__choice
        return problem

    @property
    def num_examples(self) -> int:
        """Number of training examples."""
        return len(self.__train)

    @property
    def num_test_examples(self) -> int | None:
        """Number of held-out examples, once they were read."""
        test = self.dataset.loaded_test
        return None if test is None else len(test)

    @property
    def label_counts(self) -> tuple[int, ...] | None:
        """Training examples of each class; ``None`` for values, and for more than `MAX_LABELS` classes."""
        classes = self.dataset.num_classes
        if classes is None or classes > MAX_LABELS:
            return None
        return tuple(int(count) for count in np.bincount(self.dataset.train.y, minlength=classes))

    def init(self, seed: int) -> Params:
        """Create the initial parameters from a seed."""
        return self.__model.init(random_generator(seed), self.__train.x.shape[1:], self.dataset.num_classes)

    def __check_size(self, most: int) -> None:
        """Refuse a model that is too large, before allocating it."""
        size = sum(map(math.prod, self.__shapes.values())) * self.__model.dtype.itemsize
        if size > most:
            raise SettingsError(
                f"model.parameters: the model would have {size} bytes, more than {most}; use smaller layers"
            )

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train with mini-batches, or with full batches if the batch size is at least the number of examples."""
        self.__check_shapes(params)
        sizes = None if config.correction is None else dict.fromkeys(params, _step_size(config, len(self.__train)))
        validate = self.__validation()
        with np.errstate(over="ignore", invalid="ignore", divide="ignore"):  # the result is checked as a whole
            if self.__gpu is not None:
                trained, metrics = self.__gpu(params, config, validate)
            else:
                descent = GradientDescent(params, self.__model, config)
                gradient = self.__gradient(config)
                trained, metrics = descend(self.__model, gradient, descent, len(self.__train), config, validate)
        return Update(params=trained, num_examples=len(self.__train), metrics=metrics, step_sizes=sizes)

    def problem(self, params: Params) -> tuple[Model, Split, tuple[float, ...] | None]:
        """Return model, examples and class weights for another loop; raise `TrainerError` if ``params`` do not fit."""
        self.__check_shapes(params)
        class_weights = self.__preparation.class_weights if self.__preparation else None
        return self.__model, self.__train, class_weights

    def stay_on_cpu(self, reason: str) -> None:
        """Give up the GPU, if it was chosen."""
        if self.__gpu is not None:
            self.__choice = None, reason

    @override
    def __adapter__(self) -> Adapter:
        return Adapter(keeps_nothing=type(self) is BuiltinTrainer, validation=self.__validation)

    def __validation(self) -> Validate | None:
        return self.__validate if self.__validates and self.__has_enough_patients(self.__test) else None

    def __has_enough_patients(self, test: Split) -> bool:
        return patient_total(len(test), test.patients) >= self.__min_cell

    def __validate(self, params: Params) -> Metrics:
        return {f"validation_{name}": value for name, value in self.evaluate(params, EvalConfig(round=0)).items()}

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:  # noqa: ARG002 - nothing to configure
        """Return the loss over the held-out examples, with the metrics of classes, values or survival times."""
        test = self.__test
        if len(test) == 0:
            raise DataError("evaluation: there are no held-out examples")
        self.__check_fit(params, test.x, "evaluation: the held-out examples")
        model = self.__model_for(len(test) // EVALUATION_SHARE)
        if isinstance(model, Family) and model.traits.outcome is Outcome.SURVIVAL:
            return self.__survival_metrics(params, test)
        loss = 0.0
        correct = 0
        for begin in range(0, len(test), EVALUATION_ROWS):
            rows = slice(begin, begin + EVALUATION_ROWS)
            sums = model.score(params, test.x[rows], test.y[rows])
            loss += sums.loss
            correct += sums.correct
        if self.__model.is_classifier:
            self.evaluation_sums = {"rows": len(test), "loss": loss, "correct": correct} if self.__preparation else None
            return {"loss": loss / len(test), "accuracy": correct / len(test)} | self.__ranking(model, params, test)
        y = test.y
        if self.__preparation:  # undo the scaling of the label; its centring affects no metric
            y = y * self.__preparation.scale
            loss = loss * self.__preparation.scale**2
            self.evaluation_sums = {"rows": len(y), "loss": loss, "y": float(y.sum()), "yy": float(y @ y)}
        total_squares = float(((y - y.mean()) ** 2).sum())
        metrics = {"loss": loss / len(test), "rmse": float(np.sqrt(loss / len(test)))}
        if total_squares > 0:
            metrics["r2"] = 1 - loss / total_squares
        return metrics

    def __ranking(self, model: Model, params: Params, test: Split) -> Metrics:
        """Return AUC, sensitivity and specificity: of two classes, and of more if the examples are not images."""
        classes = self.dataset.num_classes or 0
        has_too_many_classes = classes > MAX_LABELS
        if classes != 2 and (self.dataset.image or has_too_many_classes):
            return {}
        parts = (test.x[begin : begin + EVALUATION_ROWS] for begin in range(0, len(test), EVALUATION_ROWS))
        probabilities = np.concatenate([model.outputs(params, part) for part in parts])
        if not np.isfinite(probabilities).all():
            self.evaluation_sums = None
            return {}
        is_binary = probabilities.shape[1] == 2
        is_table = bool(self.__preparation)  # its trainer checks the number of patients itself
        if is_binary and (is_table or self.__has_enough_patients(test)):
            self.evaluation_sums = {
                **(self.evaluation_sums or {}),
                **class_sums(probabilities, test.y, self.__min_cell, test.patients),
            }
        min_cell = self.__min_cell if is_table else 1
        return class_metrics(probabilities, test.y, min_cell, test.patients)

    def __survival_metrics(self, params: Params, test: Split) -> Metrics:
        loss = self.__model.score(params, test.x, test.y).loss
        sums = concordance_sums(self.__model.outputs(params, test.x), test.y)
        self.evaluation_sums = {"rows": len(test), "loss": loss, **sums}
        metrics = {"loss": loss / len(test)}
        has_event = test.y > 0
        if sums["pairs"] > 0 and count_patients(has_event, test.patients) >= self.__min_cell:
            metrics["concordance"] = sums["concordant"] / sums["pairs"]
        return metrics

    def predict(self, params: Params, inputs: Array) -> Array:
        """Return one output per row of ``inputs``. A flat list of numbers is one feature each."""
        examples = np.ascontiguousarray(inputs, dtype=self.__model.dtype)
        examples = examples.reshape(len(examples), -1)
        if self.__model.takes_images:
            image = self.dataset.image
            if image is None or examples.shape[1] != math.prod(image):
                raise DataError(f"predict: the inputs have {examples.shape[1]} values, the model takes images {image}")
            examples = examples.reshape(-1, *image)
        self.__check_fit(params, examples, "predict: the inputs")
        return self.__model.outputs(params, examples)

    @cached_property
    def __train(self) -> Split:
        return self.__fitting(self.dataset.train)

    @cached_property
    def __test(self) -> Split:
        return self.__fitting(self.dataset.test)

    @property
    def __gpu(self) -> TrainOnGpu | None:
        """Training on the GPU, which keeps the examples over rounds; ``None`` to use the CPU."""
        gpu, _ = self.__choice
        return gpu

    @cached_property
    def __choice(self) -> tuple[TrainOnGpu | None, str | None]:
        """Training on the GPU, if it is used, and the reason if ``device: Auto`` gave the CPU."""
        if self.__preparation and self.__preparation.class_weights:
            if self.__device is Device.GPU:
                raise SettingsError(f"device is GPU, but {WEIGHTS_NEED_CPU}")
            return None, WEIGHTS_NEED_CPU if self.__device is Device.AUTO else None
        return choose_training(self.__device, self.__model, self.__train, self.dataset.num_classes)

    @cached_property
    def __full_gradient(self) -> Gram | FusedGradient:
        """A faster way to compute the gradient of a regression over all examples."""
        make = Gram if type(self.__model) is LinearRegression else FusedGradient
        return make(np.asarray(self.__train.x), self.__train.y)

    def __gradient(self, config: TrainConfig) -> Gradient:
        """Return the fastest way to compute the gradient."""
        x = self.__train.x
        y = self.__train.y
        is_full_batch = config.batch_size >= len(y)
        if is_full_batch:  # make sparse rows dense: sums over blocks of them would round differently
            x = np.asarray(x)
        epochs = epochs_of(config, len(y))
        examples_seen = min(len(y) * epochs, steps_of(config, len(y)) * config.batch_size)
        model = self.__model_for(examples_seen)
        if self.__preparation and self.__preparation.class_weights:
            return weighted_gradient(model, x, y, self.__preparation.class_weights)
        gram_is_faster = type(model) is LinearRegression and gram_pays(x.shape[1], epochs)
        kernel_is_faster = type(model) is LogisticRegression and kernel_pays(x.size, epochs)
        if is_full_batch and (gram_is_faster or kernel_is_faster):
            return lambda params, out, _rows: self.__full_gradient(params, out)

        def gradient(params: Params, out: Params, rows: Array | None) -> Sums:
            if rows is None:
                return model.gradient(params, x, y, out)
            return model.gradient(params, x[rows], y[rows], out)

        return gradient

    def __model_for(self, examples: int) -> Model:
        """Return the model, or its compiled form if training on so many examples repays the compilation."""
        if not isinstance(self.__model, Cnn) or examples * self.__convolution_work < COMPILED_CNN_WORK:
            return self.__model
        return self.__compiled_cnn

    @cached_property
    def __convolution_work(self) -> int:
        """Multiplications of one image's forward pass in both convolutions."""
        height, width, _ = self.dataset.image or (0, 0, 0)
        pixels = height * width
        pooled_pixels = pixels // 4
        return pixels * math.prod(self.__shapes["w1"]) + pooled_pixels * math.prod(self.__shapes["w2"])

    @cached_property
    def __compiled_cnn(self) -> Model:
        from fedjob_client._models.cnn_compiled import CompiledCnn  # noqa: PLC0415 - Numba takes half a second to import

        assert isinstance(self.__model, Cnn)
        return CompiledCnn(self.__model.settings, self.__threads)

    def __fitting(self, split: Split) -> Split:
        """Convert examples to the model's shape and type, and check the labels."""
        shape = (
            split.image if self.__model.takes_images and split.image is not None else (math.prod(split.x.shape[1:]),)
        )
        if is_sparse(split.x):
            x = split.x.astype(self.__model.dtype)
        else:
            x = np.ascontiguousarray(split.x.reshape(len(split.x), *shape), dtype=self.__model.dtype)
        if not self.__model.is_classifier:
            return Split(x=x, y=split.y.astype(np.float64), patients=split.patients)
        has_class_labels = split.y.dtype.kind == "i"
        classes = known_classes(self.dataset.num_classes if has_class_labels else None)
        if isinstance(self.__model, Family) and self.__model.traits.is_binary and classes != 2:
            raise DataError(
                f"model logistic: this data set has {classes} classes, expected 2; use softmax, or code its labels "
                f"{shortened(np.unique(split.y).tolist(), 8)} as 0 and 1, or list them in data.parameters.classes"
            )
        return Split(x=x, y=split.y, patients=split.patients)

    @cached_property
    def __shapes(self) -> Shapes:
        return self.__model.shapes(self.__train.x.shape[1:], self.dataset.num_classes)

    def __check_shapes(self, params: Params) -> None:
        received = {name: array.shape for name, array in params.items()}
        expected = self.__shapes
        if received != expected:
            name = next(name for name in sorted({*received, *expected}) if received.get(name) != expected.get(name))
            raise TrainerError(
                f"the checkpoint has {_shape(received, name)}, "
                f"but the job's model and data give {_shape(expected, name)}: "
                "either this client's data have other columns or classes than those of the client that created the "
                "model, or the job was changed after its start"
            )

    def __check_fit(self, params: Params, x: Array, what: str) -> None:
        error = self.__model.shape_error(params, x.shape[1:])
        if error is not None:
            raise DataError(f"{what} {error}")


def _step_size(config: TrainConfig, examples: int) -> float:
    """Return the total size of the steps that `descend` takes on any device."""
    settings = optimizer_settings(config)
    size = StepSize()
    if not isinstance(settings, SgdParameters):
        raise needs_sgd(f"the optimizer is {config.optimizer.name}", "set spec.training.optimizer.name to SGD")
    for _ in range(steps_of(config, examples)):
        size.step(config.learning_rate, settings.momentum)
    return size.distance


def _shape(shapes: Mapping[str, tuple[int, ...]], name: str) -> str:
    return f"{name!r} with shape {list(shapes[name])}" if name in shapes else f"no {name!r}"
