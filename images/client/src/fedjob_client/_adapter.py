"""All that the client knows of one of fedjob's trainers beyond the public interface in `fedjob_client.trainer`.

An *adapted* trainer is one of ours, or a user's subclass of one: a `TorchTrainer`, a built-in model, a script, a
workload's trainer. The client asks it through its `Adapter`, whose defaults hold for any other class.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, ClassVar, Final, Literal, TypeAlias

from fedjob_client.data.dataset import Array
from fedjob_protocol._numerics.halves import Halves
from fedjob_protocol._records.model_signature import FrozenSketch
from fedjob_protocol.training import TrainingConfig

Method: TypeAlias = Literal["train", "evaluate"]
METHODS: Final[tuple[Method, ...]] = ("train", "evaluate")
_Params: TypeAlias = dict[str, Array]


def _nothing(*_: object) -> None:
    """Stand for a function that a trainer does not have."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Adapter:
    """A trainer's answers at one moment. Those that take time, or need a finished constructor, are functions."""

    # Life cycle
    end_construction: Callable[[], None] = _nothing
    """Notes the trainer as all constructors have left it, before a stored state changes it."""
    begin_training: Callable[[], None] = _nothing
    """Undoes what a new process would not have. It also precedes a subclass's own ``train``."""
    keeps_nothing: bool = False
    """True if the client need not store its attributes. That never holds for a user's subclass, which may add some."""
    has_own_state: Callable[[], bool] | None = None
    """For a trainer that stores its state itself: whether it has stored any."""

    # Model
    only_reads: Collection[Method] = ()
    """The methods that pass their arrays to no code of the user, so that these need no copy."""
    halves: Halves = field(default_factory=dict)
    """The tensors that it holds in 16 bits. The methods of `only_reads` may get them in that type."""
    module_tensors: Callable[[], Mapping[str, Any]] = dict
    """PyTorch's shared and local tensors, by their names in the job."""
    learned_tensors: Callable[[], Sequence[str]] = tuple
    """The names of the tensors that follow a gradient, and so are no statistics."""
    frozen: Callable[[], FrozenSketch | None] = _nothing
    """A sketch of the weights that it does not share."""
    has_personal_output: Callable[[], bool] = bool
    """Whether the output layer stays at the client, which may then number its classes as it likes."""
    check_export: Callable[[], None] = _nothing
    """Raises `TrainerError` if the job's model would not fit its base outside the job."""
    continued: Callable[[_Params], _Params] | None = None
    """For a model that grows: checks a checkpoint, and returns the model that a job starts from."""
    idle_gpus: Callable[[], str | None] = _nothing
    """Which share of several requested GPUs it uses, and the remedy; ``None`` if it may use them all."""

    # Examples
    epoch_size: Callable[[Any], int | None] = _nothing
    """The number of examples in an epoch of a loader, if that tells it."""
    test_examples: int | None = None
    """The size of the test loader in the last evaluation."""
    validation: Callable[[], Callable[[_Params], dict[str, float]] | None] = _nothing
    """The function for the metrics over held-out examples after each epoch, if it reports those."""
    example_outcomes: Callable[[Any, Any, Any], tuple[Array, Array, Array]] | None = None
    """Returns the loss, accuracy and weight of each example, from a batch and the two results of ``forward``."""
    evaluated_rows: Callable[[], Sequence[int]] = tuple
    """With `example_outcomes`: the positions of the held-out examples that an evaluation uses."""
    held_out_labels: Callable[[], Array] | None = None
    """Returns the labels, if ``forward`` does not."""


_PLAIN: Final = Adapter()


class Adapted:
    """The base of our trainers. Its names have two underscores at each end, since all others belong to subclasses."""

    __has_common_model__: ClassVar[bool] = False
    """True if ``make_model`` depends only on the number of classes, so that a host calls it only once."""

    @classmethod
    def __check_settings__(cls, config: TrainingConfig) -> None:
        """Refuse at the client's start what ``train`` would. The trainer of a table does not exist yet."""

    def __adapter__(self) -> Adapter:
        return _PLAIN


def adapter_of(trainer: object) -> Adapter:
    """Return the answers of the object itself. Those of a trainer within a wrapper need not hold for the wrapper."""
    return trainer.__adapter__() if isinstance(trainer, Adapted) else _PLAIN


def adapter_within(trainer: object) -> Adapter:
    """Return the answers of a trainer, also through wrappers that forward its attributes, be they ours or a user's."""
    ask = getattr(trainer, "__adapter__", None)
    return _PLAIN if ask is None else ask()


def adapted_class(factory: object) -> type[Adapted]:
    """Return a trainer's factory if it is an adapted class, and otherwise the class with the defaults."""
    return factory if isinstance(factory, type) and issubclass(factory, Adapted) else Adapted
