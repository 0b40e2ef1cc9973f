"""A model gives the right figures, or is refused until a declaration says what its table means."""

import numpy as np
import pandas as pd
import pytest
import statsmodels.api as sm
import statsmodels.formula.api as smf
from scipy import stats

from fedjob_client.errors import DataError
from fedjob_client.testing import simulate
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.rounds.census import Census
from fedjob_workloads._tables.newton.strategy import Newton
from tests.unit.workloads.studies.trials import effects, studied, trial


def check_ups():
    """Return 90 patients with four similar visits each, at two sites."""
    draw = np.random.default_rng(11)
    patient = np.repeat(np.arange(90), 4)
    dose, own = draw.normal(size=(2, 90))[:, patient]
    level = dose / 2 + own + draw.normal(0, 0.3, len(patient))
    columns = {"centre": patient % 2, "patient_id": patient, "dose": dose.round(2), "level": level.round(2)}
    return pd.DataFrame(columns).assign(raised=(level > 0) * 1, days=np.exp(-level).round(2))


def clustered_error(model, table):
    fit = model.fit(cov_type="cluster", cov_kwds={"groups": table.patient_id, "use_correction": False})
    return fit.bse["dose"]


def predicting(table, model, columns, **parameters):
    sites = [part[["patient_id", "dose", *columns]] for _, part in table.groupby("centre")]
    fit = simulate(Newton(), sites, model=model, parameters={"heldOut": 0, **parameters}, rounds=30).state.fit
    return fit.estimates[0]


def test_a_repeated_id_needs_a_group_which_clusters_the_errors():
    table = check_ups()
    with pytest.raises(DataError, match=r"'patient_id' repeats.*data\.parameters\.group"):
        studied(table, "level ~ dose")
    result = studied(table, "level ~ dose", parameters={"group": "patient_id"})
    expected = clustered_error(smf.ols("level ~ dose", table), table)
    assert effects(result)["dose"].standard_error == pytest.approx(expected)
    assert (result.regression.errors, result.regression.clusters) == ("Clustered", 90)


def test_a_group_with_one_row_each_changes_nothing():
    table = check_ups().drop_duplicates("patient_id")
    grouped = studied(table, "level ~ dose", parameters={"group": "patient_id"})
    assert grouped.regression == studied(table, "level ~ dose").regression


def test_a_random_intercept_does_not_hide_repeated_patients():
    with pytest.raises(AlgorithmError, match=r"no clustered errors; use strata\(\.site\)"):
        studied(check_ups(), "level ~ dose + (1 | .site)", parameters={"group": "patient_id"})


@pytest.mark.parametrize(
    ("model", "label", "family"), [("linear", "level", None), ("logistic", "raised", sm.families.Binomial())]
)
def test_a_prediction_model_clusters_by_its_group(model, label, family):
    table = check_ups()
    estimate = predicting(table, model, [label], label=label, group="patient_id")
    expected = clustered_error(smf.glm(f"{label} ~ dose", table, family=family), table)
    assert estimate.standard_error == pytest.approx(expected, rel=1e-5)


def test_both_cox_models_cluster_alike():
    table = check_ups().assign(died=lambda rows: (rows.index % 5 > 0) * 1)
    estimate = predicting(table, "cox", ["days", "died"], event="died", time="days", group="patient_id")
    study = effects(studied(table, "Surv(days, died) ~ dose + strata(.site) + cluster(patient_id)"))["dose"]
    assert (estimate.estimate, estimate.standard_error) == pytest.approx((study.estimate, study.standard_error))


def test_clustered_competing_risks_have_no_intervals_and_no_rank_test():
    table = trial().assign(end=lambda rows: np.array(["none", "relapse", "death"])[rows.grade - 1])
    settings = {"positive": "relapse", "competing": "death", "by": "arm"}
    for term, is_independent in (("", True), (" + cluster(family)", False)):
        cause, _ = studied(table, f"Surv(years, end) ~ arm{term}", **settings).competing.causes
        assert (cause.gray is not None) == (cause.curves[0].points[0].standard_error is not None) == is_independent


def test_a_column_that_marks_censoring_needs_its_event():
    table = trial().assign(CNSR=lambda rows: 1 - rows.ill)
    with pytest.raises(AlgorithmError, match=r"seems to mark censored rows.*positive"):
        studied(table, "Surv(years, CNSR) ~ arm")
    stated = studied(table, "Surv(years, CNSR) ~ arm", positive=0)
    assert effects(stated) == effects(studied(table, "Surv(years, ill) ~ arm"))


def test_a_further_model_does_not_guess_its_event():
    table = trial().assign(state=lambda rows: np.where(rows.ill, "case", "control"))
    with pytest.raises(AlgorithmError, match=r"model 'cases': .*sorted last"):
        studied(table, "pressure ~ arm", models={"cases": "state ~ arm"})


def diagnoses(*codes):
    table = trial(sites=1)
    return table.assign(icd=np.array(codes)[table.index % len(codes)])


def levels_of(table, formula="ill ~ icd", **parameters):
    return len(studied(table, formula, parameters=parameters).regression.coefficients)


@pytest.mark.parametrize(("formula", "stated"), [("ill ~ factor(icd)", {}), ("ill ~ icd", {"categorical": ["icd"]})])
def test_two_spellings_of_a_number_are_refused_until_declared(formula, stated):
    table = diagnoses("428.2", "428.20", "401.9")
    with pytest.raises(DataError, match=r"428\.20.* is the same number as '428\.2'.*verbatim"):
        levels_of(table, formula, **stated)
    assert levels_of(table, formula, **stated, recode={"icd": {"verbatim": True}}) == 3
    assert levels_of(table, formula, **stated, recode={"icd": {"values": {"428.20": "428.2"}}}) == 2


def test_a_measurement_may_have_two_spellings():
    assert levels_of(diagnoses("4.2", "4.20", "5.1")) == 2


@pytest.mark.parametrize("stray", ["middle.", "midle", "mdidle"])
def test_a_stray_level_is_refused_until_declared(stray):
    table = trial(sites=1)
    table.loc[7, "stage"] = stray
    with pytest.raises(DataError, match="seems to be 'middle'"):
        levels_of(table, "pressure ~ stage")
    assert levels_of(table, "pressure ~ stage", recode={"stage": {"values": {stray: "middle"}}}) == 3
    assert levels_of(table, "pressure ~ stage", recode={"stage": {"valid": [stray]}}) == 4


@pytest.mark.parametrize(
    ("common", "rare"),
    [("typical", "atypical"), ("IIIa", "IIIb"), ("type 1", "type 2"), ("HER2+", "HER2-"), ("male", "female")],
)
def test_a_rare_level_may_resemble_another(common, rare):
    assert levels_of(diagnoses(*[common] * 79, rare), "pressure ~ icd") == 2


@pytest.mark.parametrize("models", [{}, {"further": "level ~ I(dose > 0)"}], ids=["single", "plan"])
@pytest.mark.parametrize(
    ("settings", "errors", "starts"),
    [
        ({}, "Model", 1),
        ({"formula": "Surv(days, raised) ~ dose + strata(.site)"}, "Model", 1),
        ({"parameters": {"group": "patient_id"}}, "Clustered", 2),
        ({"model": "poisson"}, "Robust", 2),
    ],
)
def test_a_study_of_an_earlier_release_begins_again_only_for_other_errors(
    monkeypatch, settings, errors, starts, models
):
    table = check_ups() if "parameters" in settings else check_ups().drop(columns="patient_id")
    settings = {"formula": "raised ~ dose", "models": models, **settings}
    expected = studied(table, **settings)
    update, censuses = Census.update, []

    def first_without_flag(*given):
        censuses.append(dict(update(*given)))
        if len(censuses) <= 1 + len(models):
            del censuses[-1]["dependent"]
        return censuses[-1]

    monkeypatch.setattr(Census, "update", first_without_flag)
    result = studied(table, **settings)
    assert (result, result.regression.errors) == (expected, errors)
    assert len(censuses) == (1 + starts) * (1 + len(models))  # it is repeated once in any case


@pytest.mark.parametrize("model", ["logistic", "negbin"])
def test_few_clusters_are_judged_by_t_and_f(model):
    table = trial().assign(ward=lambda rows: rows.index % 8)
    outcome = "ill" if model == "logistic" else "visits"
    result = studied(table, f"{outcome} ~ stage + cluster(ward)", model=model)
    assert {effect.degrees_of_freedom for effect in effects(result).values()} == {7}
    (test,) = result.regression.tests
    assert (test.method, test.p) == ("F", pytest.approx(stats.f.sf(test.statistic, 2, 7)))


@pytest.mark.parametrize(
    ("formula", "propensity", "is_refused"),
    [
        ("level ~ treated * older", "treated ~ dose + older", True),
        ("level ~ treated * older", "treated ~ dose * older", False),
        ("level ~ treated * older + dose", "treated ~ dose + older", False),
        ("level ~ treated + older", "treated ~ dose + older", False),
    ],
)
def test_weighted_subgroups_need_their_confounders_balanced_or_adjusted(formula, propensity, is_refused):
    table = check_ups().drop(columns="patient_id")
    table["treated"], table["older"] = np.random.default_rng(3).integers(0, 2, (2, len(table)))
    if is_refused:
        with pytest.raises(AlgorithmError, match="balance dose over all rows, but not within the subgroups of older"):
            studied(table, formula, propensity=propensity)
    else:
        assert studied(table, formula, propensity=propensity).regression.coefficients
