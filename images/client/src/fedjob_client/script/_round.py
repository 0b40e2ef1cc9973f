"""The loop variable of a script, and the checks of the figures that a script reports."""

import operator
from collections.abc import Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple, Self

from typing_extensions import override

from fedjob_protocol._numerics.seeds import training_seed

if TYPE_CHECKING:
    from fedjob_client._scripts.messages import Plan
    from fedjob_client.trainer import TrainConfig


class Figures(NamedTuple):
    """A number of examples, and metrics as floats. Any other metric is ``None``, of which the client warns."""

    num_examples: int
    metrics: dict[str, float | None]


class Round(int):
    """One pass of the loop. As an integer it counts from 0 or ``start``, like the epoch that it replaces."""

    _config: "TrainConfig | None"
    _figures: Figures | None
    _number: int
    _plan: "Plan"
    """Only in a job."""

    def __new__(cls, index: int, config: "TrainConfig | None" = None, start: int = 0) -> Self:
        """Create the pass with an index; without ``config``, for a script that runs alone."""
        self = super().__new__(cls, start + index)
        self._number = index + 1
        self._config = config
        self._figures = None
        return self

    @override
    def __reduce__(self) -> tuple[Any, ...]:
        """Become a plain integer in the script's own checkpoints."""
        return int, (int(self),)

    @property
    def number(self) -> int:
        """The job's round, from 1."""
        return self._number

    @property
    def seed(self) -> int:
        """A seed of up to 63 bits for this client and round. It is secret if the script adds noise for privacy."""
        return self.config.seed

    @property
    def config(self) -> "TrainConfig":
        """The ``training`` of the client's group, with the round's learning rate; the defaults without a job."""
        if self._config is None:
            from fedjob_client.trainer import TrainConfig  # noqa: PLC0415 - slow, and most scripts need none

            seed = training_seed(seed=0, round_number=self.number, index=0)
            self._config = TrainConfig(round=self.number, seed=seed)
        return self._config

    def report(self, num_examples: int, metrics: Mapping[str, Any] | None = None) -> None:
        """State the result of this pass. The model is taken at the end of the pass, with its last report.

        The job's status shows the ``loss`` of an earlier report while the pass goes on.

        Args:
            num_examples: The client's number of training examples, which is the weight of its update.
            metrics: Numbers or tensors of one element, by name.
        """
        self._figures = checked_figures(num_examples, {} if metrics is None else metrics)
        if self._config is not None:
            from fedjob_client._instrumentation.step_meter import meter_of  # noqa: PLC0415 - as in `config`

            meter_of(self._config).take_metrics(self._figures.metrics)


def checked_figures(num_examples: Any, metrics: object) -> Figures:
    """Convert a script's figures to plain numbers; raise `TypeError` or `ValueError`."""
    if isinstance(num_examples, bool) or not hasattr(num_examples, "__index__"):
        raise TypeError(f"num_examples is a {type(num_examples).__name__}; pass an integer, such as len(dataset)")
    count = int(operator.index(num_examples))
    if count < 0:
        raise ValueError(f"num_examples is {count}, expected an integer of at least 0")
    if not isinstance(metrics, Mapping):
        raise TypeError(f'metrics is a {type(metrics).__name__}; pass a dict, such as {{"loss": loss}}')
    return Figures(count, {f"{name}": _number(value) for name, value in metrics.items()})


def _number(value: Any) -> float | None:
    with suppress(TypeError, ValueError, OverflowError, RuntimeError):  # the last is PyTorch's
        return float(value.item() if hasattr(value, "item") else value)
    return None
