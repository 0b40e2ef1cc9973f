"""A NumPy script that descends to its client's target. Its arithmetic has the same bits on every processor."""

import argparse
import math
import os

import numpy as np

from fedjob_client import script

parser = argparse.ArgumentParser()
parser.add_argument("--rate", type=float, default=0.125)
rate = np.float32(parser.parse_args().rate)

index = script.context().index
shapes = {"matrix": (32, 40), "bias": (3,)}
model = {name: np.zeros(shape, np.float32) for name, shape in shapes.items()}
momentum = {name: np.zeros(shape, np.float32) for name, shape in shapes.items()}
common = {name: np.random.default_rng(0).random(shape, np.float32) for name, shape in shapes.items()}
own = {name: np.random.default_rng(1 + index).random(shape, np.float32) / 8 for name, shape in shapes.items()}


def evaluate():
    """The held-out target lies half-way, so the loss falls and then rises, though too little to diverge."""
    errors = (model["matrix"] - common["matrix"] / 2).ravel()
    return {"loss": 1 + math.fsum(errors * errors) / errors.size, "num_examples": 10}


for epoch in script.rounds(model, keep=[momentum], evaluate=evaluate):
    if os.environ.get("FAIL_IN_ROUND") == str(int(epoch)):
        raise RuntimeError("the disk is away")
    for name, values in model.items():
        momentum[name] = momentum[name] / 2 + (values - common[name] - own[name])
        model[name] -= rate * momentum[name]
    epoch.report(num_examples=10 + index)
