"""The accepted analyses of a project of the four heart hospitals equal those of R on the pooled sample."""

import pytest

from tests.r.rscript import run_r
from tests.support.heart_analyses import (
    AS_ADVISED,
    HEART_PROPOSAL,
    REFUSED,
    TWENTY,
    assert_same_estimates,
    estimates_of,
    heart_sources,
    pooled_sample,
    run_all,
)
from tests.support.projects import served_project

pytestmark = pytest.mark.public

FIT = """
rows <- read.csv("sample.csv")
estimates <- function(formula, family, rows) {
  fit <- glm(formula, family, rows, epsilon = 1e-14)
  table <- coef(summary(glm(formula, family, rows, start = coef(fit))))  # with the weights of the last estimate
  if ("site" %in% all.vars(formula)) table <- table[!grepl("^site|Intercept", rownames(table)), ]
  table[, 1:2]
}
"""


def call_in_r(analysis):
    formula = analysis.formula.replace("strata(.site)", "site")
    family = "binomial" if formula.startswith("I(") else "gaussian"
    return f"estimates({formula}, {family}, subset(rows, {analysis.options.get('subset', 'TRUE')}))"


@pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")
def test_each_accepted_analysis_equals_glm(tmp_path):
    analyses = {number: analysis for number, analysis in TWENTY.items() if number not in REFUSED} | AS_ADVISED
    pooled_sample().to_csv(tmp_path / "sample.csv", index=False)
    expected = run_r(f"{FIT}list({', '.join(map(call_in_r, analyses.values()))})", tmp_path)
    with served_project(tmp_path, heart_sources(), **HEART_PROPOSAL) as team:
        reports, refusals = run_all(team.project(), analyses)
    assert not refusals
    for report, in_r in zip(reports.values(), expected, strict=True):
        assert_same_estimates(estimates_of(report), in_r)
