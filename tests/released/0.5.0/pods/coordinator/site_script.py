"""A script whose model depends on a site's data and on the state that it keeps."""

import csv
import time

import numpy as np

from fedjob_client import script

data = script.context().data_path()
ages = np.array([float(row["age"]) for row in csv.DictReader(data.read_text().splitlines())]) / 100
model, passes = {"w": np.zeros(4, np.float32)}, []

for epoch in script.rounds(model, keep=[passes]):
    passes.append(int(epoch))
    model["w"] += len(passes) / 8 * (ages[epoch : epoch + 4] - model["w"])
    hold = data.with_name(f"hold-{epoch + 1}")
    while hold.exists():
        hold.with_name("held").touch()
        time.sleep(0.02)
    epoch.report(num_examples=len(ages))
