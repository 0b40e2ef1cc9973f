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


FRAMES = """
    set.seed(1)
    site <- function(n = 300) {
      age <- sample(40:80, n, TRUE)
      smoker <- runif(n) < 0.4
      stage <- factor(sample(c(1, 2, 3), n, TRUE), levels = c(3, 1, 2))
      ill <- rbinom(n, 1, plogis(0.03 * age + smoker + (stage == 2) - 2.5))
      data.frame(ill, age = replace(age, 1:20, NA), smoker = replace(smoker, 15:50, NA), stage = replace(stage, 60, NA))
    }
    frames <- list(north = site(), south = site())
    rows <- do.call(rbind, frames)
    compared <- function(formula, report) {
      pooled <- glm(as.formula(formula), binomial, rows)
      predicted <- as_frame(report$predict(rows[61:70, ]))$prediction
      ours <- c(as_frame(report$coefficients)$estimate, predicted)
      list(ours, unname(c(coef(pooled), predict(pooled, rows[61:70, ], "response"))))
    }
"""


def test_data_frames_keep_their_gaps_and_factors(tmp_path):
    checks = """
        formula <- "ill ~ age + smoker + stage"
        compared(formula, fedjob$fit(formula, frames))
    """
    ours, theirs = run_r(SETUP + FRAMES + checks, tmp_path)
    assert ours == pytest.approx(theirs, rel=1e-6)


def test_without_the_option_integers_are_right_and_logicals_are_refused(tmp_path):
    checks = """
        report <- fedjob$fit("ill ~ age + stage", frames)
        in_fit <- tryCatch(fedjob$fit("ill ~ smoker", frames), error = conditionMessage)
        in_predict <- tryCatch(report$predict(transform(rows, age = smoker)), error = conditionMessage)
        c(compared("ill ~ age + stage", report), in_fit, in_predict)
    """
    _option, setup = SETUP.split("\n", 1)
    ours, theirs, *problems = run_r(setup + FRAMES + checks, tmp_path)
    assert ours == pytest.approx(theirs, rel=1e-6)
    assert ["pandas_use_nullable_dtypes" in problem for problem in problems] == [True, True]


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
