import numpy as np
import pytest
import statsmodels.formula.api as smf
from scipy import stats

from fedjob_client.errors import ClientError
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.design import model_matrix as design
from fedjob_workloads._studies.regression.hypothesis_tests import chi_squared_test, f_test
from tests.unit.workloads.studies.trials import effects, studied, trial


def assert_equal(effect, fit, name):
    assert (effect.estimate, effect.standard_error) == pytest.approx((fit.params[name], fit.bse[name]), rel=1e-6)


def logit(formula, table):
    return smf.logit(formula, table).fit(disp=0)


def test_a_formula_is_fitted_to_the_complete_rows_of_its_subset(monkeypatch):
    monkeypatch.setattr(design, "BLOCK_ROWS", 50)
    table = trial().assign(unused=["<0.5", *range(239)])
    table.loc[::7, "crp"] = None
    result = studied(table, "ill ~ arm * stage + log(crp)", subset="age >= 30")
    rows = table[table.age >= 30].dropna()
    fit, smaller = (logit(f"ill ~ arm {sign} stage + np.log(crp)", rows) for sign in "*+")
    assert (result.flow.offered, result.flow.analysed, result.warnings) == (240, len(rows), ())
    assert_equal(effects(result)["arm=placebo:stage=late"], fit, "arm[T.placebo]:stage[T.late]")
    assert_equal(effects(result)["(intercept)"], fit, "Intercept")
    assert_equal(effects(result, "crude")["log(crp)"], logit("ill ~ np.log(crp)", rows), "np.log(crp)")
    assert (result.regression.deviance, result.regression.null_deviance) == pytest.approx(
        (-2 * fit.llf, -2 * fit.llnull)
    )
    (test,) = result.regression.tests
    assert (test.statistic, test.degrees_of_freedom) == pytest.approx((2 * (fit.llf - smaller.llf), 2))


def test_rates_have_an_offset_and_clustered_errors():
    table = trial()
    result = studied(table, "visits ~ arm + offset(log(years * 3e7)) + cluster(family)", model="poisson")
    fit = smf.poisson("visits ~ arm", table, exposure=table.years * 3e7).fit(
        disp=0, cov_type="cluster", cov_kwds={"groups": table.family, "use_correction": False}
    )
    assert_equal(effects(result)["arm=placebo"], fit, "arm[T.placebo]")
    assert result.regression.clusters == table.family.nunique()


def test_terms_without_an_estimate_leave_the_others_unshrunk():
    table = trial()
    table.loc[table.stage == "late", "ill"] = 0
    result = studied(table.assign(ward="east"), "ill ~ age + stage + I(age * 12) + ward")
    told, fit = effects(result), logit("ill ~ age + stage", table[table.stage != "late"])
    assert_equal(told["age"], fit, "age")
    assert_equal(told["stage=middle"], fit, "stage[T.middle]")
    for name, cause in {"stage=late": "separation", "I(age * 12)": "follows from age", "ward=east": "not vary"}.items():
        assert told[name].estimate is None
        assert any(name in line and cause in line for line in result.warnings)


def test_a_site_that_confounds_is_named_with_the_estimate_within_sites():
    table = trial()
    table["age"] += 15 * table.centre
    table["pressure"] -= 40 * table.centre
    result = studied(table, "pressure ~ age")
    assert_equal(effects(result, "within_sites")["age"], smf.ols("pressure ~ age + centre", table).fit(), "age")
    assert "add strata(.site) to the formula" in result.warnings[0]


def test_a_misspelt_word_is_refused():
    with pytest.raises(AlgorithmError, match="compared with 'lat'"):
        studied(trial(), "pressure ~ age", subset="stage != 'lat'")


def test_rows_that_vanish_are_warned_of():
    table = trial(sites=3)
    table.loc[table.centre == 1, "crp"] = None
    result = studied(table, "pressure ~ sqrt(age - 25) + crp + .site")
    assert [*effects(result)][-1] == ".site=<site 2>"
    for cause in ("<site 1>: no complete row", "sqrt(age - 25) is undefined"):
        assert cause in " ".join(result.warnings)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "settings", "cause"),
    [
        ("stage ~ age", {}, "list those that count as the event"),
        ("stage ~ age", {"positive": ["lat"]}, "positive lists 'lat'"),
        ("stage ~ age", {"model": "ordinal"}, "state its order"),
        ("I(ill + 1) ~ age", {}, "the codes 1, 2"),
        ("I(visits - 1) ~ age", {"model": "poisson"}, "negative"),
        ("ill ~ log(visits)", {}, "infinite"),
        ("ill ~ age", {"subset": "age > 200"}, "no row of any site"),
        ("ill ~ age", {"subset": "age"}, "no condition"),
        ("ill ~ age", {"parameters": {"heldOut": 0.2}}, "all complete rows"),
        ("ill ~ factor(age) * factor(family)", {}, "500 columns or more"),
    ],
)
def test_what_the_rows_do_not_allow_is_refused(formula, settings, cause):
    with pytest.raises((AlgorithmError, ClientError), match=cause):
        studied(trial(), formula, **settings)


@pytest.mark.parametrize("degrees", [1, 2, 7, 400])
def test_the_tails_are_those_of_scipy(degrees):
    for x in (0, *np.geomspace(1e-3, 3, 8)):
        assert chi_squared_test("", "Wald", x * degrees, degrees).p == pytest.approx(
            stats.chi2.sf(x * degrees, degrees), abs=0, rel=1e-9
        )
        assert f_test("", x, degrees, 650).p == pytest.approx(stats.f.sf(x, degrees, 650), abs=0, rel=1e-9)


def test_genotypes_are_refused_until_their_letter_case_is_recoded():
    table = trial()
    table["snp"] = table.grade.map({1: "AA", 2: "Aa", 3: "aa"})
    with pytest.raises(ClientError, match="differ only in letter case"):
        studied(table, "pressure ~ age", subset="snp == 'AA'")
    result = studied(table, "pressure ~ snp", parameters={"recode": {"snp": {"values": {"AA": 0, "Aa": 1, "aa": 2}}}})
    assert_equal(effects(result)["snp"], smf.ols("pressure ~ grade", table).fit(), "grade")
