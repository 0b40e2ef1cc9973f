"""Sites with their own formats, names and units give one model, which predicts in the units of the job."""

import pandas as pd
import pyreadstat
import pytest

import fedjob


@pytest.mark.slow
def test_the_rules_of_one_site_do_not_apply_to_predictions(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = pd.DataFrame({"crp": [2.0 + row for row in range(40)], "arm": ["drug", "placebo"] * 20})
    rows["score"] = 3 * rows.crp + 5 * (rows.arm == "placebo") + [4, -4, -4, 4, -4, 4, 4, -4] * 5
    north = pd.DataFrame({"crp": rows.crp / 10, "arm": [2, 1] * 20, "punkte": rows.score})
    pyreadstat.write_sav(north, "north.sav", variable_value_labels={"arm": {1: "placebo", 2: "drug"}})
    rows.to_parquet("south", partition_cols=["arm"])
    rows.assign(crp=["<4", *rows.crp[1:]]).to_csv("east.csv.gz", index=False)
    (tmp_path / "new.csv").write_text("crp,arm\n10,drug\n<8,placebo\n")
    sites = {name: {"heldOut": 0} for name in ("north", "south", "east")}
    sites["north"]["recode"] = {"crp": {"factor": 10}, "score": {"from": "punkte"}}
    job = fedjob.Job.from_tables(
        ["north.sav", "south", "east.csv.gz"],
        label="score",
        model="linear",
        recode={"crp": {"below": "Half"}},
        sites=sites,
    )
    assert [row["prediction"] for row in job.run().predict("new.csv")] == pytest.approx([30, 17], abs=1e-4)
