"""Chapters 12 and 13 of Hernán and Robins, *Causal Inference: What If*, as one plan in a project of three sites."""

import pandas as pd
import pytest

from fedjob import JobFailedError, WaitTimeoutError
from tests.support.federations import at_each
from tests.support.projects import served_project
from tests.support.public_data import public_data
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.public]

LABELS = {
    "wt82_71": "Weight gain",
    "qsmk": "Quit smoking",
    "sex": "Sex",
    "race": "Race",
    "age": "Age",
    "education": "Education",
    "smokeintensity": "Cigarettes a day",
    "smokeyrs": "Years of smoking",
    "exercise": "Exercise",
    "active": "Daily activity",
    "wt71": "Weight in 1971",
}
LEVELS = {
    "qsmk": {0: "Continued", 1: "Quit"},
    "sex": {0: "Men", 1: "Women"},
    "race": {0: "White", 1: "Black or other"},
    "education": {1: "Up to 8th grade", 2: "Some high school", 3: "High school", 4: "Some college", 5: "College"},
    "exercise": {0: "Much", 1: "Moderate", 2: "Little or none"},
    "active": {0: "Very active", 1: "Moderately active", 2: "Inactive"},
}
CONFOUNDERS = (
    "sex + race + age + I(age^2) + factor(education) + smokeintensity + I(smokeintensity^2) + smokeyrs + "
    "I(smokeyrs^2) + factor(exercise) + factor(active) + wt71 + I(wt71^2)"
)


def plan(confounders):
    factors = [name for name in LEVELS if name != "active" or "factor(active)" in confounders]
    return {
        "formula": "wt82_71 ~ qsmk",
        "by": "qsmk",
        "describe": [*LABELS][2:],
        "labels": LABELS | {f"{name}={code}": text for name in factors for code, text in LEVELS[name].items()},
        "units": {"wt82_71": "kg", "wt71": "kg", "age": "years"},
        "models": {
            "weighted": {"propensity": f"qsmk ~ {confounders}"},
            "standardised": {"formula": f"wt82_71 ~ qsmk + {confounders} + qsmk:smokeintensity", "effect": "qsmk"},
        },
    }


def difference(report, model):
    (effect,) = (effect for effect in report.models[model].effects if effect["measure"] == "difference")
    return effect["estimate"], effect["standardError"]


def test_quitting_adds_3_44_kg_by_weighting_and_3_52_kg_by_standardisation(tmp_path):
    files = {}
    for site, rows in pd.read_csv(public_data("causal") / "nhefs.csv").groupby("site"):
        files[site] = tmp_path / site / "patients.csv"
        files[site].parent.mkdir()
        rows.drop(columns="site").to_csv(files[site], index=False)
    proposal = {"name": "quitting", "purpose": "Weight gain after quitting smoking", "columns": [*LABELS]}
    with served_project(tmp_path, files, **proposal) as team:
        project = team.project()
        # Of the inactive patients, the sites have 2, 1 and 4 with education 4, and 7, 1 and 3 with exercise 0.
        # So one site could read the propensity model's sums of three patients, and another those of four.
        with pytest.raises(JobFailedError, match=r"'weighted'.*factor\(education\) with factor\(active\)"):
            project.fit(**plan(CONFOUNDERS))

        merged = project.fit(**plan(CONFOUNDERS.replace("factor(active)", "I(active > 0)")))
        print("with two levels of activity:", difference(merged, "weighted"), difference(merged, "standardised"))
        assert not merged.project["is_exception"]
        assert not merged.models["weighted"].overlap
        assert 0.5 < merged.models["weighted"].overlap_summary[0]["difference"] < 0.7

        with pytest.raises(WaitTimeoutError):
            project.fit(**plan(CONFOUNDERS), exception="the published model", timeout=0.1)
        wait_until(lambda: set(team.heart.verdicts("quitting-3").values()) == {"AwaitingApproval"}, "the question")
        screen = team.agents["west"].command("show", "quitting-3").stdout
        at_each(team.agents.values(), "approve", "quitting-3")
        report = project.report(3)
        listing = team.agents["west"].command("jobs", "quitting").stdout

    report.save(tmp_path / "nhefs.html")
    print(screen, listing, report, sep="\n")
    assert difference(report, "weighted") == pytest.approx((3.44053543, 0.487072607), abs=1e-6)
    assert difference(report, "standardised") == pytest.approx((3.5173742, 0.44028156), abs=1e-6)
    assert report.flow["analysed"] == 1566
    for words in ("model 'weighted'", "model 'standardised'", "for balance", "with factor(active)"):
        assert words in " ".join(screen.split())
    assert "{" not in screen + listing
