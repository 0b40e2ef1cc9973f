"""A trainer that sleeps instead of training, and logs when it does.

Copied beside the manifest of the measurement, which names it as ``trainer: sleeper:Sleeper``.
"""

import json
import os
import time
from pathlib import Path

import numpy as np

from fedjob_client.trainer import ClientContext, EvalConfig, Metrics, Params, TrainConfig, Update
from fedjob_protocol.config import Role


class Sleeper:
    """Implements `fedjob_client.trainer.Trainer`.

    ``model.parameters`` has ``log``, an absolute folder; ``stepSeconds`` by group; and ``evaluatorSeconds``.
    """

    num_examples = 100
    num_test_examples = 100
    backend = "cpu"

    def __init__(self, context: ClientContext) -> None:
        parameters = context.model.parameters
        self._client = context.index
        self._folder = parameters["log"]
        self._step_seconds = parameters["stepSeconds"].get(context.group, 0.0)
        self._evaluation_seconds = 0.0 if context.role is Role.TRAINER else parameters["evaluatorSeconds"]

    def init(self, seed: int) -> Params:  # noqa: ARG002 - nothing to choose
        """Return a tiny model."""
        return {"weights": np.zeros(4, np.float32)}

    def train(self, params: Params, config: TrainConfig) -> Update:
        """Sleep for each step."""
        began = time.time()
        self._log(round=config.round, began=began, ended=None)
        time.sleep((config.local_steps or 1) * self._step_seconds)
        self._log(round=config.round, began=began, ended=time.time())
        return Update(params={"weights": params["weights"] + 1}, num_examples=self.num_examples)

    def evaluate(self, params: Params, config: EvalConfig) -> Metrics:  # noqa: ARG002 - nothing to choose
        """Sleep, if this is the evaluator."""
        time.sleep(self._evaluation_seconds)
        return {"first": float(params["weights"][0])}

    def _log(self, **fields: float | None) -> None:
        with Path(self._folder, f"{os.getpid()}.jsonl").open("a", encoding="utf-8") as file:
            file.write(json.dumps({"client": self._client, "pid": os.getpid(), **fields}) + "\n")
