"""A training script that keeps an array, a dict, a generator and a variable, reads one file and writes another.

It only adds and multiplies, so its digest is the same on every CPU.
"""

import json
from pathlib import Path

import numpy as np

from fedjob_client import script

index = script.context().index
target = np.array(json.loads(Path("targets.json").read_text())[index])
model = {"weights": np.zeros(3, np.float32)}
velocity = np.zeros(3)
settings = {"rate": 0.5}
random = np.random.default_rng(index)
passes = 0

for epoch in script.rounds(model, keep=[velocity, settings, random, "passes"], alone=6):
    passes += 1  # noqa: SIM113 - a kept variable
    velocity *= 0.5
    velocity += target - model["weights"] + random.random(3) / passes
    model["weights"] += settings["rate"] * velocity
    settings["rate"] *= 0.75
    with Path(f"passes-{index}.txt").open("a") as file:
        print(passes, file=file)
    epoch.report(num_examples=10 + index)
