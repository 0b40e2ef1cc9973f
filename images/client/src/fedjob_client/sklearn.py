"""Train scikit-learn estimators. Subclass `SklearnTrainer` and create the estimator.

For example, with the manifest's data set::

    from sklearn.linear_model import SGDClassifier
    from fedjob_client.sklearn import SklearnTrainer

    class MyTrainer(SklearnTrainer):
        def make_estimator(self, config):
            return SGDClassifier(loss="log_loss", learning_rate="constant", eta0=config.learning_rate)

The estimator needs ``partial_fit``, and parameters in ``coef_`` and ``intercept_`` (linear models) or ``coefs_`` and
``intercepts_`` (multi-layer perceptrons): these arrays are the job's model. An epoch is one ``partial_fit`` over the
client's examples. Each training uses a new estimator, so no state is kept across rounds.
"""

import warnings
from typing import Any, Final, cast

import numpy as np
from typing_extensions import override

from fedjob_client._adapter import Adapted
from fedjob_client._datasets.examples import LazyExamples
from fedjob_client._instrumentation.sgd import needs_sgd
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import DataError, TrainerError
from fedjob_client.trainer import Array, ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update, check_shapes
from fedjob_protocol.training import TrainingConfig

SINGLE: Final = ("coef_", "intercept_")
"""Attributes of linear models, one array each."""
LAYERED: Final = ("coefs_", "intercepts_")
"""Attributes of perceptrons, a list of arrays each."""


class SklearnTrainer(Adapted):
    """Trainer of an estimator. Implement `make_estimator`; you may override `load_data`."""

    def __init__(self, context: ClientContext) -> None:
        self.context = context
        self.data = self.load_data()

    @property
    def num_examples(self) -> int | None:
        """Number of training examples; ``None`` in an evaluator."""
        return len(self.data.train) if self.context.role == "Trainer" else None

    @property
    def num_test_examples(self) -> int | None:
        """Number of held-out examples, once they were read. It is the weight of this client's metrics."""
        test = self.data.loaded_test
        return None if test is None else len(test)

    def make_estimator(self, config: TrainConfig) -> Any:  # noqa: ARG002 - for subclasses
        """Create the estimator for one training, from ``config.learning_rate``, ``config.parameters`` and so on.

        Its ``random_state`` is then set from ``config.seed``.
        """
        raise TrainerError(f"{type(self).__name__} has no method make_estimator")

    def load_data(self) -> Dataset:
        """Read the client's examples, by default from the manifest's dataset."""
        return self.context.load_data()

    def init(self, seed: int) -> Params:
        """Return zeros for linear models, and the estimator's random parameters for perceptrons."""
        estimator = self.__fresh(TrainConfig(round=0, seed=seed))
        params = _arrays(estimator)
        is_linear = hasattr(estimator, "coef_")
        return {name: np.zeros_like(array) for name, array in params.items()} if is_linear else params

    @classmethod
    @override
    def __check_settings__(cls, config: TrainingConfig) -> None:
        if cls.train is SklearnTrainer.train:
            _refuse_steps(config)

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Train for some epochs, starting from the job's model."""
        if config.proximal_mu:
            raise TrainerError("strategy FedProx changes the gradient, which scikit-learn's estimators do not allow")
        if config.correction is not None:
            raise needs_sgd("scikit-learn's estimators hide theirs", "use a built-in model or TorchTrainer")
        _refuse_steps(config)
        estimator = self.__with(params, config)
        x = _rows(self.data.train.x)
        y = self.data.train.y
        generator = np.random.Generator(np.random.PCG64(config.seed))
        metrics: dict[str, float] = {}
        for epoch in range(1, config.epochs + 1):
            rows = generator.permutation(len(y))
            estimator.partial_fit(x[rows], y[rows])
            metrics = self.__score(estimator, x, y)
            config.on_epoch(epoch, metrics)
        return Update(params=_arrays(estimator), num_examples=len(y), metrics=metrics)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:
        """Return accuracy, and the loss if the estimator has probabilities; loss, rmse and r2 for regressors."""
        if len(self.data.test) == 0:
            raise DataError("evaluation: there are no held-out examples")
        estimator = self.__with(params, TrainConfig(round=config.round, parameters=config.parameters))
        return self.__score(estimator, _rows(self.data.test.x), self.data.test.y)

    def predict(self, params: Params, inputs: Array) -> Array:
        """Return class probabilities if the estimator has them, else its predictions."""
        estimator = self.__with(params, TrainConfig(round=0))
        rows = _rows(np.asarray(inputs, dtype=self.__example.dtype))
        predict = getattr(estimator, "predict_proba", estimator.predict)
        answer: Array = np.asarray(predict(rows))
        return answer

    @property
    def __example(self) -> Array:
        """One row of features, for their number and type."""
        split = self.data.train if self.context.role == "Trainer" else self.data.test
        row: Array = _rows(split.x[:1])[0]
        return row

    def __fresh(self, config: TrainConfig) -> Any:
        """Create an estimator with its arrays and all classes, including those that this client has no examples of."""
        estimator = self.make_estimator(config)
        if not hasattr(estimator, "partial_fit"):
            raise TrainerError(
                f"{type(estimator).__name__} has no partial_fit, which every round needs; use one that has it, such "
                "as SGDClassifier (loss='log_loss' is logistic regression), SGDRegressor or MLPClassifier"
            )
        if "random_state" in estimator.get_params(deep=False):
            estimator.set_params(random_state=config.seed % 2**32)
        classes = self.data.num_classes
        example = self.__example
        is_regression = classes is None
        labels = np.zeros(1) if classes is None else np.arange(classes)
        fit_options = {} if is_regression else {"classes": labels}
        with warnings.catch_warnings():
            # Fitting rows of zeros only creates the arrays. It may warn that they are fewer than the batch size.
            warnings.simplefilter("ignore")
            estimator.partial_fit(np.zeros((len(labels), example.size), example.dtype), labels, **fit_options)
        return estimator

    def __with(self, params: Params, config: TrainConfig) -> Any:
        """Create an estimator with the parameters of a model."""
        estimator = self.__fresh(config)
        arrays = _arrays(estimator)
        check_shapes(params, arrays, f"the job's model does not fit {type(estimator).__name__}")
        for name, array in arrays.items():
            array[...] = params[name]
        return estimator

    def __score(self, estimator: Any, x: Array, y: Array) -> dict[str, float]:
        is_regression = self.data.num_classes is None
        if is_regression:
            predictions = estimator.predict(x)
            mean_squared_error = float(np.mean((predictions - y) ** 2))
            variance = float(np.mean((y - y.mean()) ** 2))
            metrics = {"loss": mean_squared_error, "rmse": mean_squared_error**0.5}
            if variance > 0:
                metrics["r2"] = 1 - mean_squared_error / variance
            return metrics
        metrics = {"accuracy": float(np.mean(estimator.predict(x) == y))}
        if hasattr(estimator, "predict_proba"):  # depends on the estimator's settings
            true_class_probabilities = estimator.predict_proba(x)[np.arange(len(y)), y]
            metrics["loss"] = float(-np.mean(np.log(np.maximum(true_class_probabilities, 1e-15))))
        return metrics


def _arrays(estimator: Any) -> dict[str, Array]:
    """Return the estimator's own arrays by name, which can be written to."""
    if all(hasattr(estimator, name) for name in SINGLE):
        return {name: getattr(estimator, name) for name in SINGLE}
    if all(hasattr(estimator, name) for name in LAYERED):
        return {f"{name}{layer}": array for name in LAYERED for layer, array in enumerate(getattr(estimator, name))}
    raise TrainerError(
        f"{type(estimator).__name__} has its parameters neither in {' and '.join(SINGLE)} "
        f"nor in {' and '.join(LAYERED)}"
    )


def _rows(x: Array) -> Array:
    if isinstance(cast("object", x), LazyExamples):
        raise TrainerError("SklearnTrainer needs numbers, not images or texts; compute features in its property data")
    return x.reshape(len(x), -1)


def _refuse_steps(config: TrainingConfig) -> None:
    if config.local_steps:
        raise TrainerError("training.localSteps: scikit-learn's estimators choose their own steps; use epochs")
