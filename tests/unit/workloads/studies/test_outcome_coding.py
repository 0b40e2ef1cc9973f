"""A plan decides each outcome's event and model once, and no subgroup guesses them anew."""

from contextlib import nullcontext

import numpy as np
import pytest
import statsmodels.formula.api as smf

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.schemas.result import all_warnings
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.test_regression import assert_equal
from tests.unit.workloads.studies.trials import effects, studied, trial

EARLY = {"early": {"subset": "stage == 'early'"}}
COMPETING = {"positive": "relapse", "competing": "death", "by": "arm", "times": 2}


def followed():
    """Return a trial in which nobody dies in the early stage, and nobody there has more than one visit."""
    table = trial(rows=400)
    is_early = table.stage == "early"
    return table.assign(
        status=np.where(is_early, 1, 1 + table.ill),
        died=np.where(is_early, 1, table.ill),
        cause=np.where(table.ill, "relapse", np.where(is_early | (table.grade > 1), "alive", "death")),
        visits=np.where(is_early, table.visits % 2, table.visits),
    )


@pytest.mark.costly
@pytest.mark.parametrize(
    ("event", "settings"), [("status", {}), ("factor(status)", {}), ("status", {"positive": 2}), ("status == 2", {})]
)
def test_a_subgroup_without_deaths_says_so(event, settings):
    plan = studied(followed(), f"Surv(years, {event}) ~ arm", models=EARLY, **settings)
    assert "no row has the event" in plan.models[0].reason


@pytest.mark.costly
def test_a_subgroup_in_which_all_die_keeps_the_event():
    (early,) = studied(followed(), "Surv(years, died) ~ arm", models=EARLY).models
    assert early.result.baseline.events == early.result.flow.analysed
    assert not any("every" in line for line in early.result.warnings)


def test_a_further_model_with_all_rows_tells_the_main_one_the_codes():
    plan = studied(followed(), "Surv(years, status) ~ arm", **EARLY["early"], models={"all": {"subset": None}})
    assert "no row has the event" in plan.failure


@pytest.mark.parametrize("event", ["status", "factor(status)", "I(status + 0)"])
def test_a_single_code_in_a_subset_is_not_guessed(event):
    with pytest.raises(AlgorithmError, match="either every row or no row has the event"):
        studied(followed(), f"Surv(years, {event}) ~ arm", **EARLY["early"])


@pytest.mark.costly
@pytest.mark.parametrize(("event", "settings"), [("died == 1", {}), ("died", {"positive": 1}), ("word", {})])
def test_a_single_code_is_the_event_if_the_study_or_the_file_says_so(event, settings):
    result = studied(followed().assign(word="yes"), f"Surv(years, {event}) ~ arm", **EARLY["early"], **settings)
    assert result.baseline.events == result.flow.analysed


@pytest.mark.costly
def test_a_single_code_in_whole_files_is_refused_until_it_is_named():
    table = trial().assign(status=1)
    with pytest.raises(AlgorithmError, match="status is 1 in every analysed row"):
        studied(table, "Surv(years, status) ~ arm")
    assert studied(table, "Surv(years, status) ~ arm", positive=1).baseline.events == 240


@pytest.mark.costly
def test_two_of_three_causes_are_not_taken_for_alive_and_dead():
    table = followed().assign(code=lambda rows: np.where(rows.stage == "early", 1 + rows.ill, rows.grade - 1))
    models = {"early": {"subset": "stage == 'early'", "positive": None}}
    plan = studied(table, "Surv(years, code) ~ arm", positive=1, models=models)
    assert "list those that count as the event" in plan.models[0].reason


@pytest.mark.costly
@pytest.mark.parametrize("model", ["cox", "finegray"])
@pytest.mark.parametrize("strata", ["", "+ strata(.site)"])
def test_a_subgroup_without_the_competing_event_has_the_figures_of_one_cause(model, strata):
    table = followed().assign(years=lambda rows: rows.years + rows.index / 1e7)  # without ties
    formula = f"Surv(years, cause) ~ arm {strata}"

    early = studied(table, formula, model=model, models=EARLY, **COMPETING).models[0].result

    alone = studied(table, formula, positive="relapse", by="arm", times=2, **EARLY["early"])
    relapse, death = early.competing.causes
    survival = [each.estimate for each in alone.survival_summary.stated]
    assert [1 - each.estimate for each in relapse.stated] == pytest.approx(survival)
    assert effects(early)["arm=placebo"].estimate == pytest.approx(effects(alone)["arm=placebo"].estimate)
    assert (death.levels, [each.estimate for each in death.stated]) == (("death",), [0, 0])
    assert death.hazards[0].effect.reason == "no row has this event"


@pytest.mark.costly
def test_the_report_shows_a_subgroup_without_the_competing_event(tmp_path):
    report = paper(followed(), "Surv(years, cause) ~ arm", models=[{"name": "early", **EARLY["early"]}], **COMPETING)
    report.save(tmp_path / "plan.html")
    assert "no analysed row has the competing event" in (tmp_path / "plan.html").read_text(encoding="utf-8").lower()


def test_a_listed_value_must_occur_in_some_model():
    with pytest.raises(AlgorithmError, match="competing lists 'death'; correct it, or remove it if the subset"):
        studied(followed(), "Surv(years, cause) ~ arm", **EARLY["early"], **COMPETING)
    with pytest.raises(AlgorithmError, match=r"positive lists 'deth'; correct it$"):
        studied(followed(), "cause ~ arm", positive=["relapse", "deth"], models=EARLY)


def test_a_subgroup_may_lack_one_of_several_events():
    table = followed()
    early = studied(table, "cause ~ arm", positive=["relapse", "death"], models=EARLY).models[0].result
    assert early.baseline.events == table.ill[table.stage == "early"].sum()


@pytest.mark.costly
def test_a_count_stays_a_number_in_a_subgroup_with_only_0_and_1():
    table = followed()
    early = studied(table, "visits ~ age", models=EARLY).models[0].result
    assert_equal(effects(early)["age"], smf.ols("visits ~ age", table[table.stage == "early"]).fit(), "age")
    assert studied(table, "visits ~ age", model="negbin", models=EARLY).models[0].result.model == "negbin"


def test_a_further_model_neither_changes_nor_leaves_the_kind_of_the_main_one():
    plan = studied(followed(), "visits ~ age", **EARLY["early"], models={"all": {"subset": None}})
    assert plan.model == "logistic"
    assert "name the model" in plan.models[0].reason


def test_a_subset_of_the_outcome_may_choose_two_codes():
    plan = studied(followed(), "visits ~ age", models={"few": {"subset": "visits < 2"}})
    assert (plan.model, plan.models[0].result.model) == ("linear", "logistic")


def test_a_rate_does_not_get_a_guessed_linear_model():
    rate = "visits ~ arm + offset(log(years))"
    with pytest.raises(AlgorithmError, match=r"model 'guessed': .* suggests a rate"):
        studied(trial(), "ill ~ arm", models={"guessed": rate})
    plan = studied(trial(), "ill ~ arm", models={"named": {"formula": rate, "model": "linear"}})
    assert plan.models[0].result.warnings == ()


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "settings", "expected"),
    [
        ("visits ~ arm + offset(years)", {}, "an offset suggests a rate"),
        ("pressure ~ arm + offset(log(years))", {}, "a logarithm as the offset"),
        ("ill ~ arm + offset(log(years))", {}, "a logarithm as the offset"),
        ("visits ~ arm", {"model": "negbin", "models": {"a": "age ~ arm"}}, "the main model is one of counts"),
        (
            "ill ~ arm",
            {"models": {"a": {"formula": "visits ~ arm", "model": "negbin"}, "b": "visits ~ age"}},
            "model 'b': visits would get a linear model from its values, although an earlier model of it is negbin",
        ),
        (
            "pressure ~ arm",
            {"models": {"a": {"formula": "ill ~ arm", "positive": 0}, "b": "ill ~ age"}},
            "model 'b': an earlier model has other events of ill",
        ),
        ("pressure ~ arm + offset(age)", {}, None),
        ("log(crp) ~ arm + offset(log(years))", {}, None),
        ("visits ~ arm", {"model": "negbin", "models": {"a": "pressure ~ arm", "b": "ill ~ arm"}}, None),
        ("ill ~ arm", {"model": "poisson", "robust": True, "models": {"a": "age ~ arm"}}, None),
    ],
)
def test_a_doubtful_guess_is_refused(formula, settings, expected):
    with pytest.raises(AlgorithmError, match=expected) if expected else nullcontext():
        assert all_warnings(studied(trial(), formula, **settings)) == []
