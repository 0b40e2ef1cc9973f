"""The R code of docs/studies/prediction.md and report.md."""

import subprocess

import numpy as np
import pytest

from tests.r.rscript import run_r
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import trial

GUIDES = ROOT / "docs/studies"
NEW = "paste -d, <(printf '%s\\n' Patient N1 N2 N3) <(head -4 north.csv) > new.csv\n"
POOLED = """
sites <- c("north", "south", "east", "west")
rows <- do.call(rbind, lapply(sites, function(name) cbind(read.csv(paste0(name, ".csv")), centre = name)))
rows$BMI[is.na(rows$BMI)] <- mean(rows$BMI, na.rm = TRUE)
rows$event <- rows$Readmitted == "yes"
pooled <- coxph(Surv(Days, event) ~ Age + Sex + BMI + Smoking + Diabetes + Creatinine + strata(centre), rows)
expected <- sapply(1:3, function(at) 1 - summary(survfit(pooled, rows[at, ]), times = 365)$surv)
list(found = new$risk, expected = expected, ids = new$id)
"""


@pytest.mark.timeout(600)
def test_the_absolute_risks_are_those_of_the_pooled_model(tmp_path):
    generate, fit = blocks(ROOT / "docs/start/first-study.md", "sh")[0], blocks(GUIDES / "prediction.md", "sh")[2]
    (*_, predict), (code,) = (blocks(GUIDES / "prediction.md", language) for language in ("sh", "r"))
    script = f"{generate}{fit}{NEW}{predict}"
    done = subprocess.run(
        ["bash", "-euc", script], cwd=tmp_path, env=environment(), capture_output=True, text=True, check=False
    )
    assert (done.returncode, "log hazard ratio" in done.stderr) == (0, True), done.stderr
    answer = run_r(code + POOLED, tmp_path / "study")
    assert answer["found"] == pytest.approx(answer["expected"], rel=1e-5)
    assert answer["ids"] == ["N1", "N2", "N3"]


def test_the_csv_gives_the_table_of_estimates(tmp_path):
    report = paper(trial(), "Surv(years, ill) ~ arm + stage + age + strata(.site)", by="arm")
    report.save(tmp_path / "study.csv")
    (code,) = blocks(GUIDES / "report.md", "r")
    for found, item in zip(run_r(code, tmp_path), report.coefficients, strict=True):
        expected = [*np.exp([item["estimate"], item["low"], item["high"]]), item["p"]]
        assert found["term"] == item["term"]
        assert [found[key] for key in ("ratio", "low", "high", "p")] == pytest.approx(expected)
