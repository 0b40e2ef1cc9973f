"""A training script that adds random values to square matrices. Arguments: TENSORS WIDTH RATE."""

import sys

import numpy as np

from fedjob_client import script

if __name__ == "__main__":
    tensors, width, rate = sys.argv[1:]
    size = (int(width), int(width))
    model = {f"layer{number}": np.zeros(size, np.float32) for number in range(int(tensors))}
    direction = float(rate) * np.random.default_rng(script.context().index).standard_normal(size, np.float32)

    def evaluate() -> dict[str, float]:
        return {"first": float(model["layer0"][0, 0]), "num_examples": 1}

    for epoch in script.rounds(model, evaluate=evaluate):
        for values in model.values():
            values += direction  # noqa: PLW2901 - in place
        epoch.report(num_examples=1)
