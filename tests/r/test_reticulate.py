"""The code of docs/studies/index.md gives data frames with the estimates of R's own `glm`."""

import subprocess
import sys

import pytest

from tests.r.rscript import run_r
from tests.support.projects import served_project
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment

SETUP, ON_FILES, IN_PROJECT, CATCHING = blocks(ROOT / "docs/studies/index.md", "r")
POOLING = "rows <- do.call(rbind, lapply(files, function(file) cbind(read.csv(file, stringsAsFactors = TRUE), file)))\n"


@pytest.fixture(autouse=True)
def _this_python(monkeypatch):
    monkeypatch.setenv("RETICULATE_PYTHON", sys.executable)
    monkeypatch.setenv("no_proxy", "*")


def test_a_study_of_files(tmp_path):
    tables = blocks(ROOT / "docs/start/first-study.md", "sh")[0]
    subprocess.run(["bash", "-euc", tables], cwd=tmp_path, env=environment(), check=True)
    checks = """
        frames <- c(list(estimates, table_one), lapply(list(report$crude, report$tests, report$survival), as_frame))
        for (frame in frames) stopifnot(is.data.frame(frame), all(vapply(frame, is.atomic, TRUE)))
        stopifnot(is.numeric(table_one$mean), anyNA(table_one$mean), is.character(table_one$group))
        pooled <- glm(Readmitted ~ Diabetes + Age + Sex, binomial, rows)
        list(estimates$odds_ratio, exp(coef(pooled)))
    """
    ours, theirs = run_r(SETUP + ON_FILES + POOLING + checks, tmp_path / "study")
    assert ours == pytest.approx(theirs, rel=1e-6)
    assert (tmp_path / "study/report.html").exists()


@pytest.mark.slow
def test_a_study_in_a_project(tmp_path, monkeypatch):
    checks = f"""
        files <- Sys.glob("../*/patients.csv")
        {POOLING}
        stopifnot(nrow(columns) == 4, nrow(analyses) == 1)
        pooled <- glm(ill ~ age + sex + file, binomial, rows)
        list(estimates$estimate, coef(pooled)[c("age", "sexmale")], problem)
    """
    with served_project(tmp_path) as team:
        for name, value in team.variables_of("analyst").items():
            monkeypatch.setenv(name, value)
        ours, theirs, problem = run_r(SETUP + IN_PROJECT + CATCHING + checks, tmp_path / "analyst")
    assert ours == pytest.approx(theirs, rel=1e-6)
    assert "income" in problem
