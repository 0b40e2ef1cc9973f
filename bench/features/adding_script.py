"""A training script that adds random values to a model of TENSORS matrices of WIDTH x WIDTH, times RATE."""

import sys

import numpy as np

from fedjob_client import script

if __name__ == "__main__":
    tensors, width, rate = map(int, sys.argv[1:])
    size = (width, width)
    model = {f"layer{number}": np.zeros(size, np.float32) for number in range(tensors)}
    direction = rate * np.random.default_rng(script.context().index).standard_normal(size, np.float32)

    def evaluate() -> dict[str, float]:
        return {"first": float(model["layer0"][0, 0]), "num_examples": 1}

    for epoch in script.rounds(model, evaluate=evaluate):
        for values in model.values():
            values += direction  # noqa: PLW2901 - in place
        epoch.report(num_examples=1)
