"""Let a release store the state of its algorithms: a masked formula study, trees, and Scaffold's memory."""

import json

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.cohorts import cohort, write_table
from tests.support.kubectl import command


def write_algorithms(programs, folder):
    """Write finished and interrupted runs, with what the script printed for each."""
    add_program(folder, "algorithms.py")
    for seed, (name, rows) in enumerate({"north": 100, "south": 110, "lake": 120, "new": 3}.items()):
        write_table(folder / f"{name}.csv", cohort(seed, rows))
    script = (programs / "python", "algorithms.py")
    results = {name: json.loads(command(*script, name, cwd=folder)) for name in ("scaffold", "formula", "trees")}
    interrupt(*script, "formula-sealed", cwd=folder, step="unmask", number=3)
    interrupt(*script, "trees-interrupted", cwd=folder, step="open_round", number=3)
    interrupt(*script, "scaffold-interrupted", cwd=folder, step="open_round", number=4)
    finish(folder, results)
