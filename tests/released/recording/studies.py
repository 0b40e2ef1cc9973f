"""Let a release run studies through its Python API, and store their surveys."""

import json
import shutil

from tests.released.outputs import STUDY_COMMANDS, command_keys
from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.cohorts import cohort, write_table
from tests.support.kubectl import command


def write_studies(programs, folder):
    """Write finished and interrupted studies, with what the script printed for each."""
    add_program(folder, "analysis.py")
    for seed, (name, rows) in enumerate({"north": 70, "south": 80, "lake": 90, "new": 3}.items()):
        columns = cohort(seed, rows) | cohort(seed, rows, "cox")
        write_table(folder / f"{name}.csv", columns | {"weight": ["", *columns["weight"][1:]]})
    script = (programs / "python", "analysis.py")
    results = {name: json.loads(command(*script, name, cwd=folder)) for name in ("logistic", "cox", "masked")}
    interrupt(*script, "logistic-interrupted", cwd=folder, step="open_round", number=3)
    interrupt(*script, "masked-sealed", cwd=folder, step="unmask", number=2)
    keys = command_keys(programs, shutil.copytree(folder, folder.with_name("copy")), STUDY_COMMANDS)
    finish(folder, {"results": results, "keys": sorted(keys)})
