"""Names and parameters of the built-in strategies, models and data sets.

Made by `make generate` from the places that declare them with `fedjob_protocol.declaration.built_in`: change those.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Annotated, Final, TypeAlias

from pydantic import Field, ValidationError, ValidatorFunctionWrapHandler, WrapValidator, field_validator

from fedjob_protocol.declaration import (
    MAX_COMPARED,
    ComparingParameters,
    Decay,
    MeanParameters,
    NoParameters,
    ServerLearningRate,
)
from fedjob_protocol.wire import Message, Number, Whole

MeanDecay = Annotated[Decay, Field(description="Decay of the mean of the updates (FedAdam, FedYogi, FedAdagrad).")]


class FedAdagradParameters(MeanParameters):
    """``strategy.parameters`` of FedAdagrad."""

    server_learning_rate: ServerLearningRate = 0.1
    beta1: MeanDecay = 0.0
    tau: Annotated[Number, Field(gt=0, le=1e6)] = 1e-3
    """Added to the root of the squares (FedAdam, FedYogi, FedAdagrad)."""


class AdaptiveParameters(FedAdagradParameters):
    """``strategy.parameters`` of FedAdam and FedYogi."""

    server_learning_rate: ServerLearningRate = 0.01
    beta1: MeanDecay = 0.9
    beta2: Decay = 0.99
    """Decay of the mean of their squares (FedAdam, FedYogi)."""


class FedAvgMParameters(MeanParameters):
    """``strategy.parameters`` of FedAvgM."""

    server_learning_rate: ServerLearningRate = 1.0
    momentum: Decay = 0.9
    """Share of the last step that is added to the next one (FedAvgM)."""


class FedProxParameters(MeanParameters):
    """``strategy.parameters`` of FedProx."""

    mu: Annotated[Number, Field(ge=0, le=1e6)]
    """Weight of the proximal term that keeps clients near the model they start from (FedProx)."""


class MultiKrumParameters(ComparingParameters):
    """``strategy.parameters`` of MultiKrum."""

    most: Annotated[int, Whole(1, MAX_COMPARED)] | None = Field(default=None, alias="select")
    """Number of updates to average (MultiKrum)."""


class TrimmedMeanParameters(Message):
    """``strategy.parameters`` of TrimmedMean."""

    # One half is included: an API server considers an integer, such as 0, more than a fraction that is excluded.
    trim_fraction: Annotated[Number, Field(ge=0, le=0.5)] = 0.2
    """Share of the values to leave out at each end; one half leaves the median (TrimmedMean)."""


class CnnParameters(Message):
    """``model.parameters`` of ``cnn``."""

    channels: tuple[Annotated[int, Field(ge=1, le=1024)], Annotated[int, Field(ge=1, le=1024)]] = (32, 64)
    """Output channels of the two convolutions."""
    kernel_size: int = Field(default=5, ge=1, le=15)
    """Side of their square kernels, in pixels; odd."""
    hidden_size: int = Field(default=512, ge=1, le=65_536)

    @field_validator("kernel_size")
    @classmethod
    def _is_odd(cls, value: int) -> int:
        if value % 2 == 0:
            raise ValueError("expected an odd number, so that the kernel has a center")
        return value


class MlpParameters(Message):
    """``model.parameters`` of ``mlp``."""

    hidden_sizes: Annotated[tuple[Annotated[int, Field(ge=1, le=65_536)], ...], Field(min_length=1, max_length=16)] = (
        64,
    )
    """Widths of the hidden layers."""

    @property
    def layer_width(self) -> int:
        """Width of the widest layer, which a site limits."""
        return max(self.hidden_sizes)


def _either(expected: str) -> WrapValidator:
    """Replace the errors of each member of a union by one message."""

    def check(value: object, handler: ValidatorFunctionWrapHandler) -> object:
        try:
            return handler(value)
        except ValidationError:
            raise ValueError(f"expected {expected}") from None

    return WrapValidator(check)


Column: TypeAlias = Annotated[
    Annotated[int, Field(ge=0, strict=True)] | str | None, _either("the name of a column, or its number from 0,")
]
MAX_CLASSES: Final = 1_000_000
Names: TypeAlias = Annotated[tuple[str, ...], Field(min_length=2, max_length=MAX_CLASSES)]
Classes: TypeAlias = Annotated[
    Annotated[int, Field(ge=2, le=MAX_CLASSES, strict=True)] | Names | None,
    _either(f"the number of classes, 2 to {MAX_CLASSES}, or the list of their names"),
]
Side: TypeAlias = Annotated[int, Field(ge=1, le=65_536)]
"""Height or width of an image in pixels, or its number of channels."""


class CsvParameters(Message):
    """``data.parameters`` of ``csv``."""

    label: Column = None
    """Name of the label's column, or its number from 0; absent: the last one."""
    features: Annotated[tuple[str, ...], Field(min_length=1, max_length=10_000)] | None = None
    """Names of the columns to learn from, in order; absent: all others."""
    classes: Classes = None
    """Number of classes, or their names in order."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    delimiter: Annotated[str, Field(min_length=1, max_length=1)] = ","
    scale: float = Field(default=1.0, gt=0, le=1e9)
    """Divisor of the features."""
    image: tuple[Side, Side, Side] | None = None
    """Height, width and channels, if each line is an image."""


class NpzParameters(Message):
    """``data.parameters`` of ``npz``."""

    classes: int | None = Field(default=None, ge=2, le=MAX_CLASSES)


Samples: TypeAlias = Annotated[int, Field(ge=1, le=100_000_000)]


class SyntheticParameters(Message):
    """``data.parameters`` of all synthetic data sets."""

    num_samples: Samples = 1000
    num_test_samples: Samples = 1000
    features: int = Field(default=1, ge=1, le=100_000)

    @property
    def generated_bytes(self) -> int:
        """Size of all examples, which a site limits."""
        return (self.num_samples + self.num_test_samples) * (self.features + 1) * 8


Weight: TypeAlias = Annotated[float, Field(ge=-1e6, le=1e6)]


class LinearDataParameters(SyntheticParameters):
    """``data.parameters`` of ``synthetic-linear``."""

    noise: float = Field(default=0.5, ge=0, le=1e6)
    """Standard deviation of the noise that is added to each value."""
    w: Weight = 3.5
    """True weight of every feature."""
    b: Weight = 2.0
    """True intercept."""


class LogisticDataParameters(SyntheticParameters):
    """``data.parameters`` of ``synthetic-logistic``."""

    w: Weight = 1.5
    """True weight of every feature."""
    b: Weight = -0.75
    """True intercept."""


STRATEGIES: Final[Mapping[str, type[Message]]] = MappingProxyType(
    {
        "FedAdagrad": FedAdagradParameters,
        "FedAdam": AdaptiveParameters,
        "FedAvg": MeanParameters,
        "FedAvgM": FedAvgMParameters,
        "FedProx": FedProxParameters,
        "FedYogi": AdaptiveParameters,
        "Krum": ComparingParameters,
        "Median": NoParameters,
        "MultiKrum": MultiKrumParameters,
        "TrimmedMean": TrimmedMeanParameters,
    }
)
MODELS: Final[Mapping[str, type[Message]]] = MappingProxyType(
    {
        "cnn": CnnParameters,
        "linear": NoParameters,
        "logistic": NoParameters,
        "mlp": MlpParameters,
        "softmax": NoParameters,
    }
)
DATA_SETS: Final[Mapping[str, type[Message]]] = MappingProxyType(
    {
        "cifar10": NoParameters,
        "csv": CsvParameters,
        "digits": NoParameters,
        "mnist": NoParameters,
        "npz": NpzParameters,
        "synthetic-linear": LinearDataParameters,
        "synthetic-logistic": LogisticDataParameters,
    }
)
DATA_SETS_WITH_PATH: Final = frozenset(["csv", "npz"])
PLACES: Final[Mapping[str, str]] = MappingProxyType(
    {
        "FedAdagrad": "fedjob_protocol.strategies.adaptive:FedAdagrad",
        "FedAdam": "fedjob_protocol.strategies.adaptive:FedAdam",
        "FedAvg": "fedjob_protocol.strategies.fedavg:FedAvg",
        "FedAvgM": "fedjob_protocol.strategies.fedavg:FedAvgM",
        "FedProx": "fedjob_protocol.strategies.fedavg:FedProx",
        "FedYogi": "fedjob_protocol.strategies.adaptive:FedYogi",
        "Krum": "fedjob_protocol.strategies.krum:Krum",
        "Median": "fedjob_protocol.strategies.trimmed_mean:Median",
        "MultiKrum": "fedjob_protocol.strategies.krum:MultiKrum",
        "TrimmedMean": "fedjob_protocol.strategies.trimmed_mean:TrimmedMean",
        "cnn": "fedjob_client.models.cnn:Cnn",
        "linear": "fedjob_client.models.linear:LinearRegression",
        "logistic": "fedjob_client.models.logistic:LogisticRegression",
        "mlp": "fedjob_client.models.mlp:Mlp",
        "softmax": "fedjob_client.models.softmax:SoftmaxRegression",
        "cifar10": "fedjob_client.data.cifar10:cifar10",
        "csv": "fedjob_client.data.table:csv_table",
        "digits": "fedjob_client.data.digits:digits",
        "mnist": "fedjob_client.data.mnist:mnist",
        "npz": "fedjob_client.data.npz:npz",
        "synthetic-linear": "fedjob_client.data.synthetic:synthetic_linear",
        "synthetic-logistic": "fedjob_client.data.synthetic:synthetic_logistic",
    }
)
"""``module:name`` of each implementation."""
