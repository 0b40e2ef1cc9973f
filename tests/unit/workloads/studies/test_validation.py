"""The validation of a risk model at the sites."""

from types import SimpleNamespace

import numpy as np
import pytest
import statsmodels.api as sm

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design.model_frame import Consent
from fedjob_workloads._studies.prediction.concordance import pair_sums
from fedjob_workloads._studies.prediction.limits import blocks
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from tests.unit.workloads.studies.cohorts import cohort
from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.risk_models import measures
from tests.unit.workloads.studies.trials import studied, trial, uneven_trial

PUBLISHED = {"(Intercept)": -1.5, "age": 0.03, "stage=Late": 0.2, "stagemiddle": 0.1, "stage=final": 1}
TIMED = "Surv(left, died) ~ age"


def test_pairs_are_counted_as_by_a_table_of_all():
    random = np.random.default_rng(0)
    times, scores, weights = random.integers(1, 12, (3, 80)).astype(float)
    events = random.integers(0, 2, 80).astype(float)
    is_earlier = (times[:, None] < times) | ((times[:, None] == times) & (events == 0))
    pairs = is_earlier * np.outer(events * weights, weights)
    leads = pairs * np.sign(scores[:, None] - scores)
    a, m = (table.sum(axis=0) + table.sum(axis=1) for table in (leads, pairs))
    assert pair_sums(times, events, scores, weights).tolist() == [a.sum(), m.sum(), a @ a, a @ m, m @ m]


@pytest.mark.parametrize("share", [0.03, 0.5, 0.95])
def test_each_block_that_leaves_a_site_has_enough_patients_of_both_outcomes(share):
    random = np.random.default_rng(1)
    has_event = random.random(600) < share
    site = SimpleNamespace(consent=Consent(min_cell=5), patients=None)
    numbers = blocks(site, random.normal(size=600).round(1), (has_event, ~has_event))
    assert numbers.max() > 0
    assert min(np.bincount(numbers, has_event).min(), np.bincount(numbers, ~has_event).min()) >= 5


def test_a_published_model_is_validated_and_drawn_without_small_counts():
    table = trial(600)
    report = paper(
        table, "ill ~ age + stage", limits=Disclosure(allow_small_groups=True), validation={"coefficients": PUBLISHED}
    )
    risks = 1 / (1 + np.exp(1.5 - 0.03 * table.age - table.stage.map({"early": 0, "late": 0.2, "middle": 0.1})))
    ordered = np.sign(np.subtract.outer(risks[table.ill == 1].values, risks[table.ill == 0].values))
    found = measures(report)
    assert found["brier"]["estimate"] == pytest.approx(((table.ill - risks) ** 2).mean())
    assert found["auc"]["estimate"] == pytest.approx((1 + ordered.mean()) / 2, abs=0.005)
    assert sum(point["rows"] for point in report.risk_groups) == 600
    for point in report.risk_groups:
        assert 5 <= round(point["rows"] * point["observed"]) <= point["rows"] - 5
    assert "calibration" in report.figures
    notes = " ".join(report.to_dict()["notes"])
    assert "stage=final; check their spelling" in notes
    assert "stage=early, so each is a reference" in notes
    assert "AUC, approximate" in str(report)
    assert "coefficients unchanged" in report.methods


@pytest.mark.costly
@pytest.mark.parametrize(
    ("outcome", "model", "family"),
    [
        ("ill", "logistic", sm.families.Binomial()),
        ("visits", "poisson", sm.families.Poisson()),
        ("pressure", "linear", sm.families.Gaussian()),
    ],
)
def test_default_limits_give_the_curve_of_a_regression_in_place_of_groups(outcome, model, family):
    table = trial()
    given = {"coefficients": {"(Intercept)": -1.5, "age": 0.03}}
    report = paper(table, f"{outcome} ~ age", model=model, limits=Disclosure(), validation=given)
    curve = report.calibration_curve.to_pandas()
    fit = sm.GLM(table[outcome], sm.add_constant(0.03 * table.age - 1.5), family).fit(tol=1e-13)
    expected = fit.get_prediction(sm.add_constant(family.link(curve.predicted))).summary_frame()
    assert curve[["observed", "low", "high"]].to_numpy() == pytest.approx(expected.drop(columns="mean_se").to_numpy())
    assert "calibration" in report.figures
    assert not report.risk_groups
    assert "auc" not in measures(report)


@pytest.mark.costly
def test_the_curve_of_a_cox_model_has_its_slope_and_expects_the_observed_risk():
    table = cohort(300)
    given = {"coefficients": {"age": 0.05}, "survival": 0.97}
    report = paper(table, TIMED, times=300, limits=Disclosure(allow_event_times=True), validation=given)
    curve = np.log(-np.log(1 - report.calibration_curve.to_pandas()[["predicted", "observed"]]))
    slope, level = np.polyfit(curve.predicted, curve.observed, 1)
    risks = 1 - np.exp(-np.exp(level + slope * (0.05 * table.age + np.log(-np.log(0.97)))))
    assert [slope, risks.mean()] == pytest.approx(
        [measures(report)[name]["estimate"] for name in ("slope", "observed")]
    )


def test_factors_alone_are_validated_if_all_their_combinations_are_common():
    assert paper(trial(600), "ill ~ arm + stage", limits=Disclosure(), validation="apparent").validation


def test_without_quantiles_no_outcome_is_sent_by_risk():
    result = studied(
        trial(), "ill ~ age", statistics={"allowQuantiles": False, "allowSmallGroups": True}, validation="apparent"
    )
    (performance,) = result.validation
    found = {measure.name: measure.estimate for measure in performance.measures}
    assert (found["intercept"], found["slope"]) == pytest.approx((0, 1), abs=1e-9)
    assert not performance.groups
    assert "auc" not in found
    assert any("no groups of risk" in note for note in result.notes)


@pytest.mark.parametrize("coefficients", [{"(Intercept)": -50, "crp": 2}, {"(Intercept)": -20, "crp": 0.3}])
def test_sites_send_no_sum_for_coefficients_that_single_out_patients(coefficients):
    result = studied(trial(), "ill ~ crp", statistics={"minCell": 5}, validation={"coefficients": coefficients})
    (performance,) = result.validation
    assert "single out a few patients" in performance.reason
    assert performance.total is None


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"age": None}, "no coefficient for age"),
        ({"(Intercept)": None}, r"no coefficient for \(intercept\)"),
        ({"stagemiddle": None, "stage=midle": 1}, "no coefficient for stage=early, stage=middle"),
        ({"stage=final": 0}, "no coefficient for stage=early"),
        ({"weight": 1}, "'weight' is of no term"),
        ({"stage=late:age": 1}, "is of no term"),
        ({"Age": 1}, "given twice"),
    ],
)
def test_coefficients_that_do_not_fit_the_formula_are_refused(change, message):
    coefficients = {name: value for name, value in (PUBLISHED | change).items() if value is not None}
    with pytest.raises(AlgorithmError, match=message):
        studied(trial(), "ill ~ age + stage", validation={"coefficients": coefficients})


def test_an_earlier_model_needs_its_own_definitions_and_levels():
    formula = "pressure ~ older + stage"
    derived = {"older": "age >= 50"}
    earlier = paper(trial().query("stage != 'middle'"), formula, derived=derived)
    with pytest.raises(ValueError, match="age >= 60"):
        StudyParameters(formula=formula, derived={"older": "age >= 60"}, validation=earlier)
    with pytest.raises(ValueError, match="other offsets"):
        StudyParameters(formula=f"{formula} + offset(crp)", derived=derived, validation=earlier)
    with pytest.raises(AlgorithmError, match="no coefficient for stage=middle"):
        studied(trial().query("stage != 'early'"), formula, derived=derived, validation=earlier)


@pytest.mark.parametrize(
    ("formula", "settings", "message"),
    [
        ("ill ~ age + .site", {}, "another site"),
        ("ill ~ age + cluster(family)", {}, "one row for each patient"),
        ("ill ~ age + strata(.site)", {}, "one baseline"),
        ("grade ~ age", {"model": "ordinal"}, "not ordinal"),
        (TIMED, {}, "state that in times"),
        (TIMED, {"times": 5, "validation": {"coefficients": {"age": 1}}}, "baseline survival"),
        (TIMED, {"times": [1, 5], "validation": {"coefficients": {"age": 1}, "survival": [0.1, 0.3]}}, "not risks"),
        ("ill ~ age", {"validation": "external"}, "give the coefficients"),
    ],
)
def test_settings_without_a_meaning_are_refused_before_the_job(formula, settings, message):
    with pytest.raises(ValueError, match=message):
        StudyParameters(formula=formula, **{"validation": "leave-site-out", **settings})


@pytest.mark.costly
def test_one_small_site_withholds_the_figures_of_all_sites():
    result = studied(uneven_trial(), "ill ~ age", validation="leave-site-out")
    assert [performance.client for performance in result.validation] == [None]
    assert any("lacks figures by site" in note for note in result.notes)


def test_a_level_of_one_site_costs_only_the_validation():
    table = trial()
    table.loc[(table.centre == 0) & (table.stage == "late"), "stage"] = "early"
    report = paper(table, "pressure ~ stage", validation="leave-site-out")
    assert len(report.coefficients) == 3
    assert any("without site-1, stage=late has no estimate" in warning for warning in report.warnings)


def test_a_time_beyond_the_follow_up_costs_only_its_own_figures():
    table = cohort()
    table.loc[table.left > 500, "died"] = 0
    early, late = studied(table, TIMED, times=[200, 5000], validation="apparent").validation
    assert early.measures
    assert "followed no patient" in late.reason
