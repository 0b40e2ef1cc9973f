"""Let a release store a regression on a label whose patients have several rows."""

import json

import numpy as np

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.cohorts import cohort, write_table
from tests.support.kubectl import command


def write_groups(programs, folder):
    """Write a finished run and an interrupted one, with what the script printed for the first."""
    add_program(folder, "groups.py")
    for seed, name in enumerate(("north", "south")):
        columns = cohort(seed, 50, "cox") | {"patient": [f"{name}-{number}" for number in range(50)]}
        visits = {key: np.repeat(columns[key], 3) for key in ("patient", "age", "smoker")}
        visits["age"] = visits["age"] + np.tile([0, 1, 2], 50)
        write_table(folder / f"{name}.csv", visits)
    script = (programs / "python", "groups.py")
    coefficients = json.loads(command(*script, "finished", cwd=folder))
    interrupt(*script, "interrupted", cwd=folder, step="open_round", number=2)
    finish(folder, coefficients)
