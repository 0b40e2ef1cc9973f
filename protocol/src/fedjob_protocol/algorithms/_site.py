"""The view that an algorithm has of a site: its rows, its limits of disclosure, its memory and its trainer.

These are interfaces, which the client program implements. It passes a `Site` to the algorithm's methods
`check_disclosure`, `contribute` and `answer`. Arrays are typed as ``Any``, so that programs without NumPy can import
them.
"""

from collections.abc import Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from fedjob_protocol.declaration import ModelTraits


@dataclass(frozen=True, slots=True, kw_only=True)
class Training:
    """The result of a local training."""

    update: Mapping[str, Any]
    """The change of each tensor of the model."""
    examples: int
    metrics: Mapping[str, float] = field(default_factory=dict)
    step_sizes: Mapping[str, float] = field(default_factory=dict)
    """With the trait ``needs_sgd``, for each tensor that the optimizer has moved: how far a constant gradient of 1
    would have moved it. Without momentum, that is the learning rate times the number of steps."""


class Regression(Protocol):
    """The family of the job's model."""

    @property
    def traits(self) -> ModelTraits:
        """The traits that the model declares."""

    def derivatives(self, x: Any, y: Any, at: Any, class_weights: Sequence[float] | None = None) -> Mapping[str, Any]:
        """Return ``loss``, ``score`` and ``information`` of `Rows.examples` at some coefficients."""

    def row_scores(self, x: Any, y: Any, at: Any, class_weights: Sequence[float] | None = None) -> Any:
        """Return each row's part of the score, with the shape ``(rows, coefficients)``, for robust errors."""


class Rows(Protocol):
    """A site's rows. Each array is a NumPy array with one entry per row, in the order of the file.

    With the model ``none`` these are all rows, unless ``data.parameters`` ask for ``heldOut`` or ``missing: Drop``.
    With another model they are its training rows. Letter case and spaces in a column's name make no difference. A
    column that the job lacks, or one of the wrong kind, raises `AlgorithmError`.
    """

    def __len__(self) -> int:
        """Return the number of rows."""

    @property
    def columns(self) -> tuple[str, ...]:
        """The names of the job's columns in lower case, in the same order at every site."""

    @property
    def patients(self) -> Any:
        """A hash of each row's patient, from ``group``; ``None`` if each row counts as another patient.

        Compare `Site.min_cell` with the number of distinct values in a group. Never send them: ids can be guessed.
        """

    def numbers(self, column: str) -> Any:
        """Return a column as float64 in the file's units, with NaN for missing values. Yes and no are 1 and 0."""

    def codes(self, column: str) -> Any:
        """Return each row's position in ``state.levels(column)``, or -1 for a missing value, as pandas does."""

    def indicators(self, column: str) -> Any:
        """Return a matrix of 0.0 and 1.0 with a column for each of ``state.levels(column)``.

        A row with a missing value has only zeros.

        ``indicators(a).T @ indicators(b)`` is a cross-table.
        """

    @property
    def outcome(self) -> Any:
        """The column ``data.parameters.label`` as float64, with NaN for missing values.

        With ``positive``, the values are 1 and 0. If the outcome has levels or classes, the values are positions among
        them. Otherwise they are the numbers in the file.
        """

    @property
    def time(self) -> Any:
        """The column ``data.parameters.time`` as float64, with NaN for missing values. No time is negative."""

    @property
    def event(self) -> Any:
        """The column ``data.parameters.event``: 1.0 for an event, 0.0 for a censored row, NaN if missing."""

    def design_matrix(self, *, fill: bool = False) -> Any:
        """Return the inputs of a model as float64, with a column for each of ``state.preparation.terms``.

        Numbers and categories with two levels are standardised over all sites. Other categories have an indicator
        for each level but the first. Outcome, time and event are left out, and there is no intercept.

        Args:
            fill: Replace missing values by the pooled mean or the most frequent level. Otherwise they are NaN.
        """

    @property
    def examples(self) -> tuple[Any, Any]:
        """Inputs and outcomes as the job's model takes them: filled, standardised and coded. They are read-only."""

    @property
    def family(self) -> Regression:
        """The job's model, if it is a regression."""


class Site(Protocol):
    """One client during one step.

    For an algorithm that does not train, a member (an external client) also calls `Algorithm.check_disclosure` when it
    joins. If the check fails, the job waits for the site to change its policy. In that call, the state has only the
    levels of the member's table.
    """

    @property
    def table(self) -> Rows:
        """The site's rows, if the job's dataset is ``table``."""

    @property
    def min_cell(self) -> int:
        """The fewest patients that a group may have, by the site's policy; 1 for a client that the job starts."""

    @property
    def max_parameter_ratio(self) -> float:
        """The most parameters that a model may have for each patient, by the site's policy."""

    @property
    def memory(self) -> MutableMapping[str, Any]:
        """Arrays by name that stay at this client, with the trait ``keeps_memory``. It is empty at first.

        Changes are kept if, and only if, this step's answer counts in its round.
        """

    @property
    def cache(self) -> MutableMapping[str, Any]:
        """A cache of any objects, by name, to save work in later queries and rounds. It may be empty at any call.

        It never leaves the process, and is emptied when the site's rows change. No answer may depend on it.
        """

    @property
    def threads(self) -> int:
        """The number of threads that the client may use."""

    def train(self, *, correction: Mapping[str, Any] | None = None, proximal_mu: float = 0.0) -> Training:
        """Train the round's model with the job's trainer, at most once per step.

        Args:
            correction: With the trait ``needs_sgd``: arrays by tensor name, added to the gradient in every step.
            proximal_mu: Adds this times the distance from the round's model to the gradient, as FedProx does.
        """
