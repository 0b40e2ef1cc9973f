"""Plain FedAvg around a training script: the baseline of `scripts.py`, and the reference of the examples' tests.

The libraries are imported once. Then each client is a forked process that runs the script, with `PlainScript` in place
of ``fedjob_client.script``. Models pass through pipes, and nothing is stored or checked. Of fedjob it uses only the
seeds, so that both draw the same random numbers.
"""

import gc
import json
import multiprocessing
import runpy
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import numpy as np
import torch

from fedjob_client import script
from fedjob_client._reproducibility.library_seeds import seed_libraries
from fedjob_client.data.dataset import seed_everything
from fedjob_protocol._numerics.seeds import training_seed

Values = dict[str, Any]


@dataclass(frozen=True, slots=True, kw_only=True)
class PlainJob:
    """The loop's settings, which the command line gives as JSON."""

    script: str
    args: list[str]
    clients: int
    rounds: int
    seed: int
    threads: int = 1
    in_turn: bool = False
    """True if the clients train one after the other."""


class PlainRound(int):
    """The number of a round, from 0."""

    examples = 0

    def report(self, num_examples: int, **_: Any) -> None:
        """Note the weight of the update."""
        self.examples = num_examples


@dataclass(frozen=True, slots=True, kw_only=True)
class PlainScript:
    """The functions that a script calls."""

    index: int
    seed: int
    pipe: Connection

    def context(self) -> SimpleNamespace:
        """Return the client's index."""
        return SimpleNamespace(index=self.index)

    def rounds(self, model: Any, evaluate: Callable[[], Values], **_: Any) -> Iterator[PlainRound]:
        """Send the initial model; then train or evaluate each model that arrives."""
        weights = {name: each.detach().numpy() for name, each in model.named_parameters() if each.requires_grad}
        self.pipe.send(weights)
        while True:
            number, received = self.pipe.recv()
            for name, array in weights.items():
                array[...] = received[name]
            if number is None:
                metrics = evaluate()
                self.pipe.send((metrics.pop("num_examples"), metrics))
                continue
            seed = training_seed(seed=self.seed, round_number=number, index=self.index)
            seed_everything(seed)
            seed_libraries(seed)
            current = PlainRound(number - 1)
            yield current
            self.pipe.send((current.examples, weights))

    def federate(self, trainer: Any) -> None:
        """Exchange models between the epochs of a trainer of transformers."""

        def evaluate() -> Values:
            return {"loss": trainer.evaluate()["eval_loss"], "num_examples": len(trainer.eval_dataset)}

        def exchange(*_: Any, **__: Any) -> None:
            next(rounds).report(len(trainer.train_dataset))

        rounds = self.rounds(trainer.model, evaluate)
        callback = sys.modules["transformers"].TrainerCallback()
        callback.on_epoch_begin = exchange
        callback.on_train_end = exchange
        trainer.add_callback(callback)
        trainer.args.save_strategy = "no"


def run_client(job: PlainJob, index: int, pipe: Connection) -> None:
    torch.set_num_threads(job.threads)
    plain = PlainScript(index=index, seed=job.seed, pipe=pipe)
    vars(script).update(context=plain.context, rounds=plain.rounds, federate=plain.federate)
    sys.argv = [job.script, *job.args]
    runpy.run_path(job.script, run_name="__main__")


def start_client(job: PlainJob, index: int) -> Connection:
    ours, theirs = multiprocessing.Pipe()
    multiprocessing.get_context("fork").Process(target=run_client, args=(job, index, theirs), daemon=True).start()
    theirs.close()
    return ours


def mean_answer(job: PlainJob, pipes: list[Connection], number: int | None, model: Values) -> Values:
    """Have all clients train a round, or evaluate if there is no number; return the weighted mean."""
    for pipe in pipes:
        pipe.send((number, model))
        if job.in_turn:
            pipe.poll(None)
    counts, answers = zip(*(pipe.recv() for pipe in pipes), strict=True)
    return {name: np.average([answer[name] for answer in answers], axis=0, weights=counts) for name in answers[0]}


def run(job: PlainJob) -> None:
    """Write the last model to ``plain.npz``, and the times and metrics of the rounds to ``plain.json``."""
    runpy.run_path(job.script)  # only imports
    gc.freeze()  # so that neither collections nor `seed_libraries` visit the objects of the libraries
    pipes = [start_client(job, index) for index in range(job.clients)]
    model, *_ = [pipe.recv() for pipe in pipes]
    ends = [time.time()]
    metrics = []
    for number in range(1, job.rounds + 1):
        model = mean_answer(job, pipes, number, model)
        ends.append(time.time())
        metrics.append(mean_answer(job, pipes, None, model))
    np.savez("plain.npz", **model)
    Path("plain.json").write_text(json.dumps({"ends": ends, "metrics": metrics}), encoding="utf-8")


if __name__ == "__main__":
    run(PlainJob(**json.loads(sys.argv[1])))
