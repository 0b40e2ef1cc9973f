"""Let a release store a plan of several models: finished, and interrupted early and late."""

import json

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.cohorts import cohort, write_table
from tests.support.kubectl import command


def write_plans(programs, folder):
    """Write the runs, with what the script printed for the finished one."""
    add_program(folder, "plan.py")
    for seed, (name, rows) in enumerate({"north": 150, "south": 160, "lake": 170}.items()):
        columns = cohort(seed, rows) | cohort(seed, rows, "linear") | cohort(seed, rows, "cox")
        write_table(folder / f"{name}.csv", columns)
    script = (programs / "python", "plan.py")
    results = json.loads(command(*script, "finished", cwd=folder, seconds=600))
    interrupt(*script, "early", cwd=folder, step="open_round", number=3)
    interrupt(*script, "late", cwd=folder, step="open_round", number=results["rounds"] - 1)
    finish(folder, results)
