"""Settings of the local training, for the manifest, the programs and trainers."""

from collections.abc import Mapping
from enum import StrEnum
from types import MappingProxyType
from typing import Annotated, Final

from pydantic import Field, StrictBool

from fedjob_protocol.wire import FreeForm, Identifier, Message, Number, Whole, is_absent


class Optimizer(Message):
    """The optimizer of the local training. Its state is reset in every round."""

    name: Identifier = "SGD"
    """SGD or Adam; AdamW for pretrained models and `TorchTrainer`; or a name that your own trainer understands.
    Default SGD."""
    parameters: Mapping[str, Number] = Field(default={}, max_length=64)
    """Parameters of the optimizer. For SGD: momentum, weightDecay. For Adam and AdamW: beta1, beta2, epsilon,
    weightDecay. Default momentum 0, beta1 0.9, beta2 0.999, epsilon 1e-8, weightDecay 0 (for AdamW, 0.01)."""


class Precision(StrEnum):
    """Type in which mixed precision computes. Weights and updates keep their own."""

    BFLOAT16 = "BFloat16"
    FLOAT16 = "Float16"


class UpdateType(StrEnum):
    """Type in which updates travel."""

    FLOAT16 = "Float16"
    INT8 = "Int8"
    INT4 = "Int4"
    INT2 = "Int2"

    @property
    def integer_bits(self) -> int | None:
        """The bits of an integer type."""
        return None if self is UpdateType.FLOAT16 else int(self.removeprefix("Int"))


class TrainingSettings(Message):
    """Settings of the local training that are the same in a manifest and in a client."""

    epochs: Annotated[int, Whole(1, 1_000_000)] = 1
    """Passes over the client's data in one round. Default 1."""
    batch_size: Annotated[int, Whole(1, 10_000_000)] = 32
    """Examples per step. Default 32; 16 for text-classifier, and 4 for language-model."""
    learning_rate: Annotated[Number, Field(gt=0, le=1_000_000)] = 0.1
    """Learning rate, more than 0. Default with SGD: 0.1, but 0.01 for linear and poisson. With other optimizers: 0.001,
    but 0.01 for regressions and softmax. For pretrained models: 0.00005 (language-model: 0.00001, with lora: 0.0005,
    with SGD: 0.001), which the model's parameter adaptRate fits to the base, and the schedule Cosine."""
    optimizer: Optimizer = Optimizer()
    """The optimizer. Default SGD; Adam for pretrained models."""
    parameters: FreeForm = Field(default={})
    """Parameters of your own trainer. Default: none."""
    local_steps: Annotated[int, Whole(1, 1_000_000)] | None = Field(default=None, exclude_if=is_absent)
    """Steps of the optimizer in one round, in place of epochs. The next round continues the pass over the data.
    Default: the number of steps follows from `epochs`."""
    mixed_precision: Precision | None = Field(default=None, exclude_if=is_absent)
    """With PyTorch: compute the forward passes of a training in BFloat16 or Float16. Default: in the model's type."""
    gradient_accumulation: Annotated[int, Whole(1, 100_000)] | None = Field(default=None, exclude_if=is_absent)
    """With PyTorch: number of batches whose gradients are accumulated for one step. Default 1."""
    max_grad_norm: Annotated[Number, Field(gt=0, le=1_000_000)] | None = Field(default=None, exclude_if=is_absent)
    """With PyTorch: clip the gradient of each step to this Euclidean norm, more than 0. Default: no clipping."""
    update_type: UpdateType | None = Field(default=None, exclude_if=is_absent)
    """Int8, Int4 and Int2 round the updates and the model's steps to so many bits for each weight. Float16 rounds only
    the updates. Default: nothing is rounded."""
    local_baseline: StrictBool | None = Field(default=None, exclude_if=lambda value: value is None)
    """Each client also trains a model on its data alone. That model stays at the client, and the report compares it
    with the federated model. Default false."""
    vectorize: StrictBool | None = Field(default=None, exclude_if=lambda value: value is None)
    """Train the clients that share a pod or process (`clientsPerPod`) together, as one computation. The result differs
    only by rounding. Only built-in models do so; a custom trainer keeps its ordinary loop. Default false."""


class GroupTraining(Message):
    """Settings of the local training in which a group of clients may differ from the others."""

    local_steps: Annotated[int, Whole(1, 1_000_000)] | None = Field(default=None, exclude_if=is_absent)
    """Steps of the optimizer in one round, in place of epochs. Default: as in `spec.training`."""
    epochs: Annotated[int, Whole(1, 1_000_000)] | None = Field(default=None, exclude_if=is_absent)
    """Passes over the client's data in one round, in place of localSteps. Default: as in `spec.training`."""
    batch_size: Annotated[int, Whole(1, 10_000_000)] | None = Field(default=None, exclude_if=is_absent)
    """Examples per step. Default: as in `spec.training`."""

    def overrides(self) -> dict[str, int | None]:
        """Return the fields of `TrainingSettings` that this replaces. Steps and epochs replace each other."""
        fields: dict[str, int | None] = {}
        if self.local_steps or self.epochs:
            fields |= {"local_steps": self.local_steps, "epochs": self.epochs or 1}
        if self.batch_size:
            fields["batch_size"] = self.batch_size
        return fields


class TrainingConfig(TrainingSettings):
    """Hyperparameters of one local training. The learning rate schedule has already been applied."""

    proximal_mu: float = Field(default=0.0, ge=0, le=1e6)
    """Mu of the strategy FedProx, or 0: a trainer adds ``mu · (w - w_start)`` to the gradient."""
    seed: int = Field(default=0, ge=0, le=2**63 - 1)
    """Seed of all random numbers in this training. Depends on the job's seed, the round and the client, never on the
    attempt or the process."""
    job_seed: int = Field(default=0, ge=0, le=2**63 - 1)
    """The source of `seed`, which is the same in all rounds and at all clients: the job's seed, mixed with the initial
    model if that is from ``model.initFrom``. It orders a pass over the data that takes several rounds."""
    rate_factor: float = Field(default=1.0, gt=0, le=1, exclude_if=lambda factor: factor == 1)
    """For a script with a learning rate of its own: below 1 after a divergence. `learning_rate` includes it."""


Share = Annotated[float, Field(strict=True, ge=0, lt=1)]
WeightDecay = Annotated[float, Field(strict=True, ge=0, le=1e3)]


class SgdParameters(Message):
    """``training.optimizer.parameters`` of SGD."""

    momentum: Share = 0.0
    """Share of the last step that is added to the next one; 0 is plain gradient descent."""
    weight_decay: WeightDecay = 0.0
    """Added to the gradient, times the parameter."""


class AdamParameters(Message):
    """``training.optimizer.parameters`` of Adam."""

    beta1: Share = 0.9
    """Decay of the mean of the gradients."""
    beta2: Share = 0.999
    """Decay of the mean of their squares."""
    epsilon: float = Field(default=1e-8, strict=True, gt=0, le=1)
    """Added to the root of the mean square."""
    weight_decay: WeightDecay = 0.0
    """Added to the gradient, times the parameter."""


OPTIMIZERS: Final[Mapping[str, type[SgdParameters] | type[AdamParameters]]] = MappingProxyType(
    {"Adam": AdamParameters, "SGD": SgdParameters}
)
