"""Regressions on synthetic data, which a client without a job trains on ``POST /train``: the *simple* trainings.

Linear regression: x is uniform in (-5, 5), ``y = 3.5 x + 2 + noise``, and the noise is normal with standard deviation
0.5. Training is full-batch gradient descent of the mean squared error. From ``b = 0`` the intercept approaches 2 as
``2 (1 - (1 - 2 · learning_rate)^epochs)``, so it is 1.27 after 50 epochs at 0.01.

Logistic regression: the same x; y is 1 with probability ``sigmoid(1.5 x - 0.75)``.
"""

import math
from enum import StrEnum
from functools import partial
from typing import Annotated, Final

import numpy as np
from pydantic import AliasChoices, BaseModel, ConfigDict, Field

from fedjob_client._datasets.synthetic import (
    LinearDataParameters,
    LogisticDataParameters,
    linear_examples,
    logistic_examples,
)
from fedjob_client._program.service import Service
from fedjob_client.builtin import BuiltinTrainer, make_model
from fedjob_client.data.dataset import Dataset, random_generator
from fedjob_client.errors import ClientError
from fedjob_client.trainer import Array, EvalConfig, TrainConfig
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol.config import Device
from fedjob_protocol.wire import Message

MAX_WORK: Final = 2_000_000_000
"""Largest ``epochs * num_samples``, which takes seconds to a minute."""


class SimpleModel(StrEnum):
    """Models of simple trainings."""

    LINEAR = "linear"
    LOGISTIC = "logistic"


LEARNING_RATE: Final = {SimpleModel.LINEAR: 0.01, SimpleModel.LOGISTIC: 0.1}
"""Defaults; both converge within 500 epochs."""

Finite = Annotated[float, Field(ge=-1e9, le=1e9, allow_inf_nan=False)]


class SimpleTrainRequest(Message):
    """Body of ``POST /train``. All fields are optional."""

    model_config = ConfigDict(
        alias_generator=None, json_schema_extra={"example": {"epochs": 50, "learning_rate": 0.01}}
    )

    w: Finite = 0.0
    """Initial slope."""
    b: Finite = 0.0
    """Initial intercept."""
    epochs: int = Field(default=500, ge=0, le=1_000_000, validation_alias=AliasChoices("epochs", "num_epochs"))
    """Steps of gradient descent; ``num_epochs`` is an alias."""
    learning_rate: float | None = Field(default=None, gt=0, le=1e3, allow_inf_nan=False)
    """Default 0.01 for linear, 0.1 for logistic regression."""
    num_samples: int = Field(default=1000, ge=1, le=1_000_000)
    """Number of training examples."""
    noise: float = Field(default=0.5, ge=0, le=1e6, allow_inf_nan=False)
    """Standard deviation of the noise; linear only."""
    seed: int | None = Field(default=None, ge=0, le=2**63 - 1)
    """Seed of the examples; default is the client's index, so that clients differ."""
    model: SimpleModel = SimpleModel.LINEAR


class SimpleTrainAnswer(BaseModel):
    """Answer of ``POST /train``."""

    w: float
    b: float
    backend: str = "cpu"
    """``cpu`` or ``gpu``."""
    model: SimpleModel
    loss: float
    """Mean squared error, or mean cross-entropy, over the examples at ``w`` and ``b``."""
    accuracy: float | None = None
    """Share of correctly classified examples; logistic only."""
    epochs: int
    learning_rate: float
    num_samples: int
    num_examples: int
    """The value of ``num_samples``, under the name that the aggregator uses."""
    noise: float | None = None
    seed: int
    client_index: int


def train_simple(request: SimpleTrainRequest, *, index: int, device: Device = Device.CPU) -> SimpleTrainAnswer:
    """Train on synthetic examples.

    Args:
        request: The training.
        index: The client's index.
        device: Where to compute.

    Raises:
        Refusal: ``bad-request``: the request is too large, or the training diverged.
        ClientError: The GPU cannot be used, or failed.
    """
    if request.epochs * request.num_samples > MAX_WORK:
        raise Refusal(ErrorCode.BAD_REQUEST, f"epochs * num_samples is more than {MAX_WORK}; reduce one of them")
    learning_rate = request.learning_rate or LEARNING_RATE[request.model]
    seed = index if request.seed is None else request.seed
    trainer = _trainer(request, seed, device)
    params = {"w": np.full(1, request.w), "b": np.full(1, request.b)}
    if request.epochs:
        config = TrainConfig(
            round=1, epochs=request.epochs, batch_size=request.num_samples, learning_rate=learning_rate
        )
        trained = trainer.train(params, config).params
        assert trained is not None  # the built-in trainer returns parameters
        params = trained
    with np.errstate(over="ignore", invalid="ignore"):
        metrics = trainer.evaluate(params, EvalConfig(round=1))
    w = float(params["w"][0])
    b = float(params["b"][0])
    if not all(math.isfinite(value) for value in (w, b, metrics["loss"])):
        raise Refusal(
            ErrorCode.BAD_REQUEST, f"the training diverged: a learning_rate of {learning_rate} is too large; try 0.01"
        )
    return SimpleTrainAnswer(
        w=w,
        b=b,
        backend=trainer.backend if request.epochs else "cpu",
        model=request.model,
        loss=metrics["loss"],
        accuracy=metrics.get("accuracy"),
        epochs=request.epochs,
        learning_rate=learning_rate,
        num_samples=request.num_samples,
        num_examples=request.num_samples,
        noise=request.noise if request.model is SimpleModel.LINEAR else None,
        seed=seed,
        client_index=index,
    )


def _trainer(request: SimpleTrainRequest, seed: int, device: Device) -> BuiltinTrainer:
    if request.model is SimpleModel.LINEAR:
        settings = LinearDataParameters(noise=request.noise)
        examples = linear_examples(settings, request.num_samples, random_generator(seed))
        classes = None
    else:
        examples = logistic_examples(LogisticDataParameters(), request.num_samples, random_generator(seed))
        classes = 2
    return BuiltinTrainer(make_model(request.model), Dataset.of(examples, examples, num_classes=classes), device=device)


def predict_simple(trained: SimpleTrainAnswer, inputs: Array) -> Array:
    """Return values or class probabilities for inputs of shape ``(n,)`` or ``(n, 1)``."""
    if inputs.ndim > 2 or (inputs.ndim == 2 and inputs.shape[1] != 1):
        raise Refusal(ErrorCode.BAD_REQUEST, f"inputs: expected a list of numbers, got the shape {inputs.shape}")
    params = {"w": np.array([trained.w]), "b": np.array([trained.b])}
    return make_model(trained.model).outputs(params, inputs.reshape(-1, 1))


class Lab:
    """State of a client without a job: the last simple training."""

    def __init__(self) -> None:
        self._last: SimpleTrainAnswer | None = None
        self._is_training = False

    async def train(self, service: Service, request: SimpleTrainRequest) -> SimpleTrainAnswer:
        """Train in the worker's thread.

        Raises:
            Refusal: ``training-in-progress``, ``unavailable`` if the GPU fails, or as in `train_simple`.
        """
        if self._is_training:
            raise Refusal(ErrorCode.TRAINING_IN_PROGRESS, "this client is training; try again later")
        self._is_training = True
        index = service.settings.index or 0
        device = service.settings.device
        try:
            with service.recorder.training_seconds.time():
                answer = await service.worker.run(partial(train_simple, request, index=index, device=device))
                self._last = answer
            service.recorder.trainings.labels(backend=answer.backend).inc()
            service.recorder.model.values = answer.model_dump(include={"loss", "accuracy"}, exclude_none=True)
        except ClientError as error:
            raise Refusal(ErrorCode.UNAVAILABLE, f"{error.reason}: {error}") from error
        finally:
            self._is_training = False
        return answer

    def trained(self) -> SimpleTrainAnswer:
        """Return the last training; raise `Refusal` if there was none."""
        if self._last is None:
            raise Refusal(ErrorCode.UNAVAILABLE, "there is no model yet; send POST /train first")
        return self._last
