"""A script whose state shows in the model, and which fails while a file exists."""

SCRIPT = """\
import os
import numpy as np
from fedjob_client import script

model = {"w": np.zeros(3, "float32")}
state = {"velocity": np.zeros(3, "float32"), "steps": 0}
for epoch in script.rounds(model, keep=[state]):
    state["steps"] += 1
    if state["steps"] == 3 and os.path.exists(os.environ.get("BROKEN_FILE", "")):
        raise OSError("the disk is away")
    state["velocity"] = 0.8 * state["velocity"] + (np.arange(3, dtype="float32") - model["w"])
    model["w"] += 0.05 * state["velocity"]
    epoch.report(num_examples=20)
"""


def with_momentum(folder, **group):
    """Write the script into a folder, and return the fields of a spec that trains with it."""
    (folder / "momentum.py").write_text(SCRIPT)
    groups = [{"name": "clients", "trainer": "momentum.py", **(group or {"replicas": 1})}]
    return {"model": {"name": "own"}, "clientGroups": groups, "evaluation": {"modes": []}}
