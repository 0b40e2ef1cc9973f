"""Create, evaluate and apply a forest at a client. The algorithm `Boosting` grows it, so nothing is trained here.

Margins have the shape (rows, outputs). Those of the held-out rows are cached, so the evaluation of a round walks only
its new trees.

A host creates a trainer anew for each call.
"""

from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field

import numpy as np
from typing_extensions import override

from fedjob_client._adapter import Adapted, Adapter
from fedjob_client._datasets.parameters import read_parameters
from fedjob_client._models.ranking import class_metrics, class_sums
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import ArchitectureError, DataError, SettingsError, TrainerError
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol.config import Role
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.parameters import BOOSTING, TreeParameters


@dataclass(slots=True)
class _Scored:
    """A client's held-out rows, with their margins under the forest that was evaluated last."""

    preparation: Preparation
    examples: Split
    forest: Forest | None = None
    margins: Array | None = None


@dataclass(slots=True)
class _Cache:
    """Outlives the trainers of a host, so that each evaluation walks only the new trees."""

    forest: Forest | None = None
    """The latest one, which all clients share."""
    clients: dict[Hashable, _Scored] = field(default_factory=dict)


class ForestTrainer(Adapted):
    """Implements `fedjob_client.trainer.Trainer`.

    Raises:
        ClientError: A parameter of the model is wrong, or the job has no table.
    """

    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, see `fedjob_protocol._numerics.scores`."""

    def __init__(self, context: ClientContext) -> None:
        model = context.model
        self._parameters = read_parameters(
            TreeParameters, model.parameters, where="model.parameters", error=SettingsError
        )
        self.dataset: Dataset = context.load_data()
        if context.preparation is None:
            raise SettingsError(f"model {model.name}: needs the data set table")
        self._preparation = context.preparation
        self._threads = context.threads
        self._min_cell = 1
        """The fewest patients on which a reported rate may rest."""
        if context.role is Role.TRAINER and context.disclosure:
            self._min_cell = context.disclosure.min_cell
        self._cache = context.once("forest", _Cache)  # one for all trainers of this process
        self._client_key = (context.index, repr(context.data))

    @override
    def __adapter__(self) -> Adapter:
        return Adapter(keeps_nothing=True, continued=lambda saved: self._read(saved).tensors())

    @property
    def num_test_examples(self) -> int | None:
        """Number of held-out rows, once they were evaluated."""
        scored = self._cache.clients.get(self._client_key)
        return None if scored is None else len(scored.examples)

    def init(self, seed: int) -> Params:  # noqa: ARG002 - nothing is random
        """Return a forest without trees."""
        return Forest.empty(self._preparation, self._parameters).tensors()

    def train(self, params: Params, config: TrainConfig) -> Update:  # noqa: ARG002 - it refuses
        """Refuse: trees have no weights to average."""
        raise TrainerError(f"only the algorithm {BOOSTING} grows trees; remove spec.strategy")

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:  # noqa: ARG002 - nothing to configure
        """Return the loss over the held-out rows, with the metrics of classes or values."""
        scored = self._cache.clients.get(self._client_key)
        if scored is None or scored.preparation != self._preparation:
            scored = _Scored(self._preparation, self.dataset.test)
            self._cache.clients[self._client_key] = scored
        examples = scored.examples
        if not len(examples):
            raise DataError("evaluation: there are no held-out examples")
        forest = self._shared_forest(params)
        cached_rounds = 0
        if scored.forest is not None and forest.extends(scored.forest):
            cached_rounds = scored.forest.rounds
        scored.forest = None  # an interruption leaves the margins incomplete
        margins = forest.margins(examples.x, first_round=cached_rounds, out=scored.margins, threads=self._threads)
        scored.margins = margins
        scored.forest = forest
        if self._preparation.classes:
            return self._class_metrics(forest, margins, examples.y, examples.patients)
        return self._value_metrics(forest, margins, examples.y)

    def predict(self, params: Params, inputs: Array) -> Array:
        """Return probabilities with a column for each class, or values."""
        forest = self._shared_forest(params)
        return forest.predictions(forest.margins(inputs, threads=self._threads))

    def _class_metrics(self, forest: Forest, margins: Array, y: Array, patients: Array | None) -> Metrics:
        """Return the cross-entropy, the accuracy and the rates that the site's limit allows."""
        has_two_classes = forest.outputs == 1
        if has_two_classes:
            log_odds_of_error = np.where(y == 1, -margins[:, 0], margins[:, 0])
            losses = np.logaddexp(0, log_odds_of_error)
        else:
            true_class_margins = margins[np.arange(len(y)), y]
            losses = np.logaddexp.reduce(margins, axis=1) - true_class_margins
        probabilities = forest.predictions(margins)
        loss = float(losses.sum())
        correct = int((probabilities.argmax(axis=1) == y).sum())
        ranks = class_sums(probabilities, y, self._min_cell, patients) if has_two_classes else {}
        self.evaluation_sums = {"rows": len(y), "loss": loss, "correct": correct, **ranks}
        rates = class_metrics(probabilities, y, self._min_cell, patients)
        return {"loss": loss / len(y), "accuracy": correct / len(y)} | rates

    def _value_metrics(self, forest: Forest, margins: Array, y: Array) -> Metrics:
        """Return the mean squared error, its root, and the share of the variance that is explained."""
        loss = float(np.square(margins[:, 0] - y).sum())
        # Subtracting the mean training label keeps the squares small. All sites have the same, so their sums add up.
        centred = y - forest.base_margin[0]
        total_squares = float(np.square(centred - centred.mean()).sum())
        moments = {"y": float(centred.sum()), "yy": float(np.square(centred).sum())}
        self.evaluation_sums = {"rows": len(y), "loss": loss, **moments}
        metrics = {"loss": loss / len(y), "rmse": float(np.sqrt(loss / len(y)))}
        if total_squares > 0:
            metrics["r2"] = 1 - loss / total_squares
        return metrics

    def _shared_forest(self, params: Params) -> Forest:
        """Return the forest of some tensors, as one object for all clients of a host."""
        forest = self._read(params)
        latest = self._cache.forest
        if latest is not None and latest.rounds == forest.rounds and forest.extends(latest):
            return latest
        self._cache.forest = forest
        return forest

    def _read(self, params: Params) -> Forest:
        try:
            forest = Forest.of(params)
        except ValueError as error:
            raise ArchitectureError(f"{error}; use a checkpoint of the model trees") from None
        if not forest.fits(self._preparation):
            raise ArchitectureError("the trees do not fit the columns and classes that their checkpoint lists")
        return forest
