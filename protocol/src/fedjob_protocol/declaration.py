"""Declare built-in strategies, models and data sets where they are implemented; parameters that strategies share.

`make generate` collects the declarations into `_registry.builtin`. From there every program knows the names and
parameters, the operator too, which has neither NumPy nor the client's code.

A model also declares its `ModelTraits`. There, an outcome of *values* is a number to predict, and a *family* is a kind
of regression, such as logistic or Poisson.
"""

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum, auto
from typing import Annotated, Any, Final, Literal, TypeVar

from pydantic import Field, ValidationError, ValidatorFunctionWrapHandler, WrapValidator

from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.wire import Message, Number, Whole

ENTRY_POINTS: Final = "fedjob.strategies"
"""Group of entry points by which a package in the aggregator's environment provides strategies."""
STUDY: Final = "Study"
"""The name of the algorithm of studies, as stored jobs have it."""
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

    def declare(implementation: Made) -> Made:
        setattr(implementation, DECLARATION, Declaration(name, parameters, needs_path))
        return implementation

    return declare


class Link(StrEnum):
    """The function that turns a family's mean, or its risk by some time, into the linear predictor."""

    IDENTITY = auto()
    LOG = auto()
    LOGIT = auto()
    CLOGLOG = auto()


class StudyMethod(StrEnum):
    """A method of studies. A family that does not declare it is refused."""

    EFFECTS = auto()
    """Standardised means or risks."""
    VALIDATION = auto()
    PROPENSITY = auto()
    SITE_INTERCEPTS = auto()
    """``strata(.site)`` without ``Surv()``."""
    RANDOM_INTERCEPT = auto()
    """``(1 | .site)``, which needs a mixed model for the link."""
    POOLING = auto()
    """A project counts the patients of all sites together, instead of judging each site."""


class ModelTraits(Message):
    """The attribute ``traits`` of a built-in model. Programs decide by these, never by its name."""

    title: str = ""
    """The model's name in a report."""
    outcome: Outcome = Outcome.CLASSES
    is_binary: bool = False
    """It takes exactly two classes."""
    minimum: float | None = None
    """With `maximum`: the valid range of an outcome of values, including both ends."""
    maximum: float | None = None
    is_count: bool = False
    allows_overdispersion: bool = False
    """Its counts have a dispersion parameter, and must be whole numbers."""
    link: Link | None = None
    """Every family declares it."""
    has_identity_link: bool = False
    """A released name for `Link.IDENTITY`. Programs decide by `link`."""
    has_intercept: bool = True
    has_thresholds: bool = False
    """Its outcome has ordered levels, with a threshold between each two in place of the intercept."""
    has_baseline_hazard: bool = False
    """It has proportional hazards, with an unspecified baseline in place of the intercept."""
    models_subdistribution: bool = False
    """Its hazard is that of Fine and Gray, for which patients with a competing event stay at risk."""
    methods: tuple[StudyMethod, ...] = ()
    has_dispersion: bool = False
    """True if the loss is half the squared error, which gives the variance. Intervals then use Student's t."""
    ratio: str | None = None
    """The name of the exponential of a coefficient, if it has a meaning."""
    predictor: str = ""
    """The scale of the linear predictor, if it is not that of the outcome."""
    assumptions: str = ""
    """A sentence for the methods of a report."""
    learning_rate: float = 0.1
    """The default learning rate of SGD, which suits standardised inputs."""
    data_set: str | None = None
    """The only data set that it takes: ``images`` or ``texts``. Such a model fine-tunes a pretrained base."""
    generates_text: bool = False
    """It continues texts, so its examples have no label."""
    algorithm: str | None = None
    """The built-in algorithm that it needs. The model's parameters are those of the algorithm."""
    takes_raw_inputs: bool = False
    """It takes missing values and categories as they are, so its tables get `Preparation.is_raw`."""
    has_open_label: bool = False
    """The label decides between classes and values, instead of `outcome`."""
    uses_all_cores: bool = False
    """True if results do not depend on the threads, so a client without ``--threads`` gives the model all cores."""
    is_forest: bool = False
    """A released name for `takes_raw_inputs` with `has_open_label`. Programs decide by those two."""

    # Models do not declare the following traits: `make generate` derives them from the model's code.
    is_regression: bool = False
    """It is a family, whose derivatives Newton can ask for."""
    takes_images: bool = False
    is_dense: bool = False
    """It has only fully connected layers over independent rows, so several clients can train it at once."""
    has_example_gradients: bool = False
    """It can be trained with differential privacy for records."""
    gpu_library: Literal["numba", "torch"] | None = None
    """What it needs to train on a GPU, unless its workload uses PyTorch anyway; ``None`` if it cannot."""

    @property
    def needs_table(self) -> bool:
        """True if only the data set ``table`` can read and check its outcome."""
        if self.is_forest or self.takes_raw_inputs or self.has_open_label:
            return True
        has_range = self.minimum is not None or self.maximum is not None
        return has_range or self.outcome in (Outcome.SURVIVAL, Outcome.NONE)

    @property
    def is_linear(self) -> bool:
        """True for least squares, in which no row's weight depends on the coefficients."""
        return self.link is Link.IDENTITY and self.has_dispersion

    @property
    def is_logistic(self) -> bool:
        """True for the logit link with two classes."""
        return self.link is Link.LOGIT and self.is_binary

    @property
    def has_poisson_variance(self) -> bool:
        """True if it assumes that the variance is the mean."""
        return self.is_count and not self.allows_overdispersion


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
    Number,
    Field(gt=0, le=1e6, description="Step size of the aggregator (FedAvgM, FedAdam, FedYogi, FedAdagrad, Scaffold)."),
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

    # 498 is the largest value whose `least_updates` is within MAX_COMPARED.
    byzantine: Annotated[int, Whole(0, 498)]
    """Number of clients per round that may send arbitrary updates (Krum, MultiKrum)."""

    @property
    def least_updates(self) -> int:
        """Minimum number of updates with which the `byzantine` ones are tolerated.

        n >= 2f + 3: Blanchard et al., "Machine Learning with Adversaries", NeurIPS 2017, proves (alpha, f)-Byzantine
        resilience for 2f + 2 < n.
        """
        return 2 * self.byzantine + 3
