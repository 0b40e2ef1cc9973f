"""The trainer of boosted trees. Their algorithm grows them, so it only begins, evaluates and applies a forest."""

from collections.abc import Hashable, Mapping
from dataclasses import dataclass, field

import numpy as np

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


class ForestTrainer:
    """Implements `fedjob_client.trainer.Trainer`.

    Raises:
        ClientError: A parameter of the model is wrong, or the job has no table.
    """

    evaluation_sums: Mapping[str, float] | None = None
    """The sums behind the last evaluation, see `fedjob_protocol._numerics.scores`."""

    def __init__(self, context: ClientContext) -> None:
        name, given = context.model.name, context.model.parameters
        self._parameters = read_parameters(TreeParameters, given, where="model.parameters", error=SettingsError)
        self.dataset: Dataset = context.load_data()
        if context.preparation is None:
            raise SettingsError(f"model {name}: needs the data set table")
        self._preparation, self._threads = context.preparation, context.threads
        limits = context.disclosure if context.role is Role.TRAINER else None
        self._min_cell = limits.min_cell if limits else 1
        self._cache, self._client = context.once("forest", _Cache), (context.index, repr(context.data))

    @property
    def num_test_examples(self) -> int | None:
        """Number of held-out rows, once they were evaluated."""
        scored = self._cache.clients.get(self._client)
        return None if scored is None else len(scored.examples)

    def init(self, seed: int) -> Params:  # noqa: ARG002 - nothing is random
        """Return a forest without trees."""
        return Forest.empty(self._preparation, self._parameters).tensors()

    def continued(self, saved: Params) -> Params:
        """Return the forest that a job starts from; raise `ArchitectureError` if it is none."""
        return self._read(saved).tensors()

    def train(self, params: Params, config: TrainConfig) -> Update:  # noqa: ARG002 - it refuses
        """Refuse: trees have no weights to average."""
        raise TrainerError(f"only the algorithm {BOOSTING} grows trees; remove spec.strategy")

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:  # noqa: ARG002 - nothing to configure
        """Return the loss over the held-out rows, with the metrics of classes or values."""
        scored = self._cache.clients.get(self._client)
        if scored is None or scored.preparation != self._preparation:
            scored = self._cache.clients[self._client] = _Scored(self._preparation, self.dataset.test)
        if not len(scored.examples):
            raise DataError("evaluation: there are no held-out examples")
        forest, earlier, out = self._shared(params), scored.forest, scored.margins
        known = earlier.rounds if earlier is not None and forest.extends(earlier) else 0
        scored.forest = None  # an interruption leaves the margins incomplete
        scored.margins = margins = forest.margins(scored.examples.x, first_round=known, out=out, threads=self._threads)
        scored.forest = forest
        if self._preparation.classes:
            return self._class_metrics(forest, margins, scored.examples.y, scored.examples.patients)
        return self._value_metrics(forest, margins, scored.examples.y)

    def predict(self, params: Params, inputs: Array) -> Array:
        """Return probabilities with a column for each class, or values."""
        forest = self._shared(params)
        return forest.predictions(forest.margins(inputs, threads=self._threads))

    def _class_metrics(self, forest: Forest, margins: Array, y: Array, patients: Array | None) -> Metrics:
        if forest.outputs == 1:
            losses = np.logaddexp(0, np.where(y == 1, -margins[:, 0], margins[:, 0]))
        else:
            losses = np.logaddexp.reduce(margins, axis=1) - margins[np.arange(len(y)), y]
        probabilities = forest.predictions(margins)
        loss, correct = float(losses.sum()), int((probabilities.argmax(axis=1) == y).sum())
        ranks = class_sums(probabilities, y, self._min_cell, patients) if forest.outputs == 1 else {}
        self.evaluation_sums = {"rows": len(y), "loss": loss, "correct": correct, **ranks}
        rates = class_metrics(probabilities, y, self._min_cell, patients)
        return {"loss": loss / len(y), "accuracy": correct / len(y)} | rates

    def _value_metrics(self, forest: Forest, margins: Array, y: Array) -> Metrics:
        errors, centred = margins[:, 0] - y, y - forest.base_margin[0]  # the same centre at every site
        loss, spread = float(np.square(errors).sum()), float(np.square(centred - centred.mean()).sum())
        moments = {"y": float(centred.sum()), "yy": float(np.square(centred).sum())}
        self.evaluation_sums = {"rows": len(y), "loss": loss, **moments}
        metrics = {"loss": loss / len(y), "rmse": float(np.sqrt(loss / len(y)))}
        return metrics | ({"r2": 1 - loss / spread} if spread > 0 else {})

    def _shared(self, params: Params) -> Forest:
        forest, latest = self._read(params), self._cache.forest
        if latest is None or latest.rounds != forest.rounds or not forest.extends(latest):
            latest = self._cache.forest = forest
        return latest

    def _read(self, params: Params) -> Forest:
        try:
            forest = Forest.of(params)
        except ValueError as error:
            raise ArchitectureError(f"{error}; use a checkpoint of the model trees") from None
        if not forest.fits(self._preparation):
            raise ArchitectureError("the trees do not fit the columns and classes that their checkpoint lists")
        return forest
