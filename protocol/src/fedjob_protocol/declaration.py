"""Declare built-in strategies, models and data sets where they are implemented; parameters that strategies share.

`make generate` collects the declarations into `fedjob_protocol.builtin`. From there every program knows the names and
parameters, the operator too, which has neither NumPy nor the client's code.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, Final, TypeVar

from pydantic import Field, ValidationError, ValidatorFunctionWrapHandler, WrapValidator

from fedjob_protocol.wire import Message, Number, Whole

ENTRY_POINTS: Final = "fedjob.strategies"
"""Group of entry points by which a package in the aggregator's environment provides strategies."""
DECLARATION: Final = "__fedjob_declaration__"
"""Attribute that `built_in` sets."""

Made = TypeVar("Made", bound=Callable[..., Any])


class NoParameters(Message):
    """Parameters of a built-in strategy, model or data set that takes none."""


@dataclass(frozen=True, slots=True)
class Declaration:
    """Name and parameters of a built-in strategy, model or data set."""

    name: str
    """As in a manifest."""
    parameters: type[Message]
    needs_path: bool
    """Whether ``data.path`` is required."""


def built_in(
    name: str, parameters: type[Message] = NoParameters, *, needs_path: bool = False
) -> Callable[[Made], Made]:
    """Declare the decorated class or function; run `make generate` afterwards."""

    def declare(made: Made) -> Made:
        setattr(made, DECLARATION, Declaration(name, parameters, needs_path))
        return made

    return declare


def either(expected: str) -> WrapValidator:
    """Replace the errors of each member of a union by one message."""

    def check(value: object, handler: ValidatorFunctionWrapHandler) -> object:
        try:
            return handler(value)
        except ValidationError:
            raise ValueError(f"expected {expected}") from None

    return WrapValidator(check)


MAX_COMPARED: Final = 1000
"""Maximum number of updates of a round that are compared pair by pair: a million distances."""

Decay = Annotated[Number, Field(ge=0, lt=1)]
"""Share of a running mean that stays in each round."""
ServerLearningRate = Annotated[
    Number, Field(gt=0, le=1e6, description="Step size of the aggregator (FedAvgM, FedAdam, FedYogi, FedAdagrad).")
]
FlowerArithmetic = Annotated[
    bool,
    Field(
        strict=True,
        description="Compute as Flower's strategy does (FedAdam, FedYogi, FedAdagrad, TrimmedMean, MultiKrum).",
    ),
]


class MeanParameters(Message):
    """Parameters of every strategy that starts from the weighted mean of the updates."""

    clip_norm: Annotated[Number, Field(gt=0, le=1e12)] | None = None
    """L2 norm to which longer updates are scaled down (strategies with a mean)."""


class ComparingParameters(Message):
    """Parameters of strategies that compare the updates pair by pair."""

    byzantine: Annotated[int, Whole(0, 498)]
    """Number of clients per round that may send arbitrary updates (Krum, MultiKrum)."""

    @property
    def least_updates(self) -> int:
        """Minimum number of updates with which the `byzantine` ones are tolerated.

        n >= 2f + 3: Blanchard et al., "Machine Learning with Adversaries", NeurIPS 2017, proves (alpha, f)-Byzantine
        resilience for 2f + 2 < n.
        """
        return 2 * self.byzantine + 3
