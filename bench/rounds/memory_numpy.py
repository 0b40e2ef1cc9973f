"""The NumPy trainer of ``client-memory``."""

from bench.rounds.memory_loops import ROWS, numpy_model, numpy_training
from fedjob_client.trainer import ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update


class Layers:
    """Changes the arrays that it is given."""

    num_examples = num_test_examples = ROWS

    def __init__(self, context: ClientContext) -> None:
        self._layers = int(context.model.parameters["layers"])

    def init(self, seed: int) -> Params:  # noqa: ARG002 - as in the plain loop
        """Return the matrices."""
        return numpy_model(self._layers)

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Take one step."""
        numpy_training(params, config.learning_rate)
        return Update(params=params, num_examples=ROWS)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:  # noqa: ARG002 - nothing to choose
        """Return the first weight."""
        return {"first": float(params["layer0"][0, 0])}
