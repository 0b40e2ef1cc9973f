"""Settings that are right alone stay right together, or are refused."""

import ast
from collections import Counter
from pathlib import Path

import numpy as np
import pytest

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads import _studies
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.regression import fit
from fedjob_workloads._studies.sections import effects as effects_section
from tests.unit.workloads.studies.cohorts import competing_cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import effects, studied

CAUSES = {"positive": "relapse", "competing": "death"}


@pytest.fixture(scope="module")
def table():
    table = competing_cohort(300)
    treated = (table.arm == "drug") * 1
    return table.assign(treated=treated, dose=50 * treated, rare=1 + (table.index % 11 == 0), sex=1 + table.grade % 2)


def test_another_time_keeps_the_event(table):
    models = {"years": "Surv(left / 365, censored) ~ arm", "ever": "censored ~ arm"}

    report = paper(table.assign(censored=1 - table.died), "Surv(left, censored) ~ arm", positive=0, models=models)

    assert [record["events"] for record in report.overview] == [table.died.sum()] * 3


def test_a_landmark_keeps_the_competing_event_but_not_the_times():
    landmark = "Surv(left - 30, state) ~ arm"
    models = {"same": landmark, "own": {"formula": landmark, "positive": "death"}, "other": "Surv(left, ill) ~ arm"}

    _, *further = Study(
        formula="Surv(left, state) ~ arm", model="finegray", times=9, models=models, **CAUSES
    ).plan.values()

    assert [(each.model, each.positive, each.competing, each.times) for each in further] == [
        ("finegray", ("relapse",), ("death",), ()),
        (None, ("death",), (), ()),
        (None, (), (), (9,)),  # another event on the same scale of time
    ]


@pytest.mark.costly
def test_the_codes_one_and_two_are_arms_and_subgroups(table):
    coded = paper(table, "pressure ~ rare * sex", effect="rare")
    factors = paper(table, "pressure ~ factor(rare) * factor(sex)", effect="rare")

    assert coded.subgroups
    for ours, theirs in zip([*coded.effects, *coded.subgroups], [*factors.effects, *factors.subgroups], strict=True):
        for key in ("level", "reference", "estimate", "standard_error"):
            assert ours[key] == pytest.approx(theirs[key])


@pytest.mark.costly
@pytest.mark.parametrize(
    "term",
    [
        'relevel(arm, ref = "placebo")',
        'factor(arm, levels = c("placebo", "drug"), labels = c("a", "b"))',
        'I(arm == "drug")',
        'ifelse(arm == "drug", 1, 0)',
    ],
)
def test_the_treated_of_att_are_not_the_formulas_controls(table, term):
    settings = {"formula": f"pressure ~ {term}", "propensity": "arm ~ age", "estimand": "ATT"}

    with pytest.raises(AlgorithmError, match="arm=placebo would count as treated"):
        studied(table, **settings)
    renamed = settings | {"formula": settings["formula"].replace("placebo", "pill")}
    with pytest.raises(AlgorithmError, match="arm=pill counts as treated for ATT"):
        studied(table.replace("placebo", "pill"), **renamed)

    report = paper(table, **settings, parameters={"reference": {"arm": "placebo"}})
    assert report.means[1]["estimate"] == pytest.approx(table.pressure[table.arm == "drug"].mean())
    assert "the treated rows (drug)" in report.methods


@pytest.mark.costly
def test_a_plan_claims_only_what_each_model_has(table):
    models = {"crude": {"propensity": None}, "divided": {"periods": 200}}

    report = paper(
        table, "Surv(left, died) ~ treated", propensity="treated ~ age", by="stage", times=300, models=models
    )

    *_, crude, divided = report.overview
    assert crude["estimate"] == pytest.approx(np.exp(report.models["crude"].coefficients[0]["estimate"]))
    assert divided["condition"] == "over all periods"
    assert "“divided” followed the main model without marginal effects or adjusted curves" in report.methods
    assert "curves by stage remain confounded" in "\n".join(report.warnings)


def test_incidence_after_delayed_entry_has_no_intervals(table):
    report = paper(table, "Surv(came, left, state) ~ arm", times=300, **CAUSES)

    records = [*report.incidence, *report.incidence_at]
    assert all(record["estimate"] > 0 for record in records)
    assert {record[key] for record in records for key in ("standard_error", "low", "high")} == {None}
    assert "pointwise" not in report._repr_html_()


def test_a_fit_that_runs_out_of_steps_gives_no_figure_and_loses_no_other(table, monkeypatch):
    monkeypatch.setattr(fit, "MAX_STEPS", 3)
    models = {
        "logistic": {"formula": "ill ~ treated + age", "validation": "apparent"},
        "cox": {"formula": "Surv(left, died) ~ treated + age", "times": 300},
        "weighted": {"formula": "pressure ~ ill", "effect": "ill", "propensity": "ill ~ age"},
    }

    plan = studied(table, "pressure ~ treated", effect="treated", models=models)

    assert effects(plan)["treated"].estimate < 0
    for model in plan.models:
        assert model.result is None
        assert fit.NOT_CONVERGED in model.reason


def test_two_tasks_of_a_round_cannot_share_a_name(table, monkeypatch):
    monkeypatch.setattr(effects_section, "TREATMENT", "design")

    with pytest.raises(Exception, match="different tasks named 'design'"):
        studied(table, "pressure ~ treated", effect="treated")


@pytest.mark.costly
def test_each_name_of_a_task_is_defined_once():
    """A section does not list a task that seems to be done, so no round would notice that it has another's memory."""
    names = Counter()
    folder = Path(_studies.__file__).parent
    nodes = [node for path in folder.rglob("*.py") for node in ast.walk(ast.parse(path.read_bytes()))]
    calls = [node for node in nodes if isinstance(node, ast.Call)]
    read = {ast.unparse(call.args[0]) for call in calls if getattr(call.func, "attr", "") in ("memory", "is_done")}
    for node in nodes:
        if isinstance(node, ast.AnnAssign) and isinstance(node.value, ast.Constant):
            constant = ast.unparse(node.target)
            names[node.value.value] += constant.isupper() and constant in read

    assert names["model"] == names["arms"] == 1
    assert [name for name, count in names.items() if count > 1] == []


def test_other_codes_are_said_to_be_measurements(table):
    notes = "\n".join(studied(table, "pressure ~ dose * grade", effect="dose").notes)

    assert "30 is compared with 20; if its numbers are codes, write factor(dose)" in notes
    assert "grade is taken for a measurement, which has no subgroups" in notes


def test_an_estimate_is_not_ascribed_to_a_group_that_cannot_have_it(table):
    models = {"smokers": {"subset": 'smoker == "Yes"'}, "lacking": {"subset": 'smoker == "Yes" | treated == 0'}}

    report = paper(table, "pressure ~ treated * smoker", by="treated", models=models)

    assert [record["condition"] for record in report.overview] == [
        "where smoker is no",
        None,
        "where smoker is no if it varies there (collinear)",
    ]


def test_no_setting_is_silently_ignored(table):
    with pytest.raises(ValueError, match="estimand needs propensity"):
        Study(formula="ill ~ arm", estimand="ATE")

    report = paper(table, "pressure ~ age", robust=True, validation="apparent")
    assert "robust does not apply to the validation" in "\n".join(report.to_dict()["notes"])
