"""Let a release write a project: its hub, three sites with their cohorts and history, and two researchers' logins."""

import shutil

import numpy as np
import pandas as pd

from tests.released.federation import NAME
from tests.released.project import PARTIES, PROJECT, RESEARCHERS, ProjectFederation, cohort_rows
from tests.released.recording.federation import remove_transient_files
from tests.released.recording.folders import add_program, finish
from tests.released.releases import replace_folder
from tests.released.serving import SITES

PROPOSAL = {
    "name": PROJECT,
    "purpose": "Risk factors of an illness",
    "researchers": [*RESEARCHERS],
    "data": "patients",
    "columns": ["ill", "age", "sex", "weight", "marker", "days", "died"],
    "complete": ["ill", "age", "sex"],
    "subset": "age >= 32",
    "until": "2999-12-31",
    "analyses": [
        {"name": "main", "formula": "ill ~ age + sex", "by": "sex"},
        {"name": "threshold", "formula": "marker ~ I(age > 50) + sex"},
        {"name": "not-yet-run", "formula": "marker ~ weight + sex"},
    ],
}
FIRST_ANALYSES = ("main", "threshold", "subset", "threshold-outcome", "arithmetic", "plan", "curves")
OUTSIDE_THE_SAMPLE = "P-0-7"
IN_THE_SAMPLE = "P-0-8"


def write_project(programs, folder):
    """Write the folders after analyses, a refusal, a refresh, a bar and withdrawals, with the release's answers."""
    add_program(folder, "researcher.py")
    tables = {site: _patients(seed, 200) for seed, site in enumerate(SITES)}
    tables["south"].loc[0, "age"] = 51  # the only patient between the thresholds 50 and 51
    with ProjectFederation(folder, dict.fromkeys(PARTIES, programs)) as federation:
        _set_up(federation, tables)
        federation.propose(**PROPOSAL)
        federation.with_stewards(SITES, lambda: federation.analyse(*FIRST_ANALYSES, "close-threshold"))

        federation.output("north", "forget", "patients", OUTSIDE_THE_SAMPLE)
        federation.analyse("main", researcher="student")

        for seed, (site, table) in enumerate(tables.items(), start=10):
            export = pd.concat([table[table.patient_id != OUTSIDE_THE_SAMPLE], _patients(seed, 120)])
            export.to_csv(folder / site / "patients.csv", index=False)
        federation.propose(refresh="2027-01-01")
        federation.analyse("main")

        federation.output("south", "reject", PROJECT, "--researcher=student")
    _withdraw_and_finish(programs, folder)


def _withdraw_and_finish(programs, folder):
    rows_before = cohort_rows(folder)
    with ProjectFederation(folder, dict.fromkeys(PARTIES, programs)) as federation:
        federation.start()
        federation.output("north", "forget", "patients", IN_THE_SAMPLE)
        assert cohort_rows(folder)["north"] < rows_before["north"] - 1, "no group hides the patient"
        # Only a threshold that was summed with the added patients forbids a close one.
        federation.analyse("main", "threshold", "close-threshold")
        expected = {
            "outcomes": federation.stored_outcomes(),
            "rows": cohort_rows(folder),
            "overview": federation.ask("hub", "federation", "show", NAME),
            "jobs": federation.ask("north", "jobs", PROJECT),
        }
    refusals = [outcome["refusal"] for outcome in expected["outcomes"] if "refusal" in outcome]
    assert ["I(age > 51)" in refusal for refusal in refusals] == [True, True], refusals
    remove_transient_files(folder)
    finish(folder, expected | {"later": _later_reports(programs, folder)})


def _patients(seed, rows):
    random = np.random.default_rng(seed)
    age = 2 * random.integers(15, 40, rows)
    is_male = np.arange(rows) % 2
    columns = {
        "patient_id": [f"P-{seed}-{number}" for number in range(rows)],
        "age": age,
        "weight": random.normal(78, 11, rows).round(1),
        "sex": np.where(is_male, "male", "female"),
        "marker": random.normal(40 + 0.1 * age + 2 * is_male, 8).round(2),
        "ill": (random.logistic(size=rows) < 0.05 * (age - 55) + 0.5 * is_male) * 1,
        "days": random.integers(1, 600, rows),
        "died": (random.random(rows) < 0.6) * 1,
    }
    return pd.DataFrame(columns)


def _set_up(federation, tables):
    federation.serve(f"--url=https://localhost:{federation.port}")
    federation.output("hub", "federation", "invite", NAME, *SITES)
    for site, table in tables.items():
        (federation.folder / site).mkdir()
        table.to_csv(federation.folder / site / "patients.csv", index=False)
        options = ["--data=patients=patients.csv", "--set=data.patients.group=patient_id", "--yes"]
        federation.join(site, f"../hub/{site}.invitation", *options)
    code = federation.ask(SITES[-1], "keys")["code"]
    for site in SITES:
        federation.output(site, "confirm", code)
    for researcher in RESEARCHERS:
        federation.output("hub", "federation", "invite", NAME, "--researcher", researcher)
        federation.as_researcher(researcher, "fedjob", "federation", "login", f"../hub/{researcher}.invitation")


def _later_reports(programs, folder):
    """Return the reports that the release itself gives when it goes on in a copy."""
    copy = shutil.copytree(folder, folder.with_name("copy"))
    replace_folder(copy, str(folder), str(copy))
    names = ("new", "curves")
    with ProjectFederation(copy, dict.fromkeys(PARTIES, programs)) as federation:
        federation.start()
        reports = dict(zip(names, federation.with_stewards(SITES, lambda: federation.analyse(*names)), strict=True))
    assert not any("refusal" in report for report in reports.values()), reports
    return reports
