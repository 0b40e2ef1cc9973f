"""Let a release store masked analyses that stop under a seal, in rounds of several kinds."""

import json

from tests.released.recording.folders import add_program, finish
from tests.released.recording.interrupting import interrupt
from tests.support.cohorts import cohort, write_table
from tests.support.kubectl import command


def write_seals(programs, folder):
    """Write the interrupted runs, with what the script printed for undisturbed ones."""
    add_program(folder, "seals.py")
    for seed, name in enumerate(("north", "south", "lake")):
        columns = cohort(seed, 90, "cox")
        write_table(folder / f"{name}.csv", {key: columns[key] for key in ("age", "smoker", "days")})
    script = (programs / "python", "seals.py")
    results = {
        name: json.loads(command(*script, f"runs/{name}", cwd=folder)) for name in ("linear", "poisson", "label")
    }
    interrupt(*script, "linear-survey", cwd=folder, step="open_round", number=0)
    interrupt(*script, "linear-census", cwd=folder, step="unmask", number=1)
    interrupt(*script, "poisson-late", cwd=folder, step="unmask", number=results["poisson"]["rounds"])
    interrupt(*script, "label-late", cwd=folder, step="unmask", number=3)
    finish(folder, results)
