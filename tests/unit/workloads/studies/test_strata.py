import pytest

from tests.unit.workloads.studies.papers import paper
from tests.unit.workloads.studies.trials import effects, studied, trial, uneven_trial


def figures(effect):
    return effect.estimate, effect.standard_error, effect.degrees_of_freedom


@pytest.mark.costly
@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("pressure ~ age + stage", {}),
        ("pressure ~ age + stage + cluster(family)", {}),
        ("ill ~ arm * stage", {}),
        ("ill ~ age + stage", {"robust": True}),
        ("visits ~ stage + offset(log(years)) + cluster(family)", {"model": "poisson"}),
    ],
)
def test_strata_give_the_estimates_errors_and_tests_of_a_term_for_the_site(formula, settings):
    stratified = studied(uneven_trial(), f"{formula} + strata(.site)", **settings)
    fixed = studied(uneven_trial(), f"{formula} + .site", **settings)
    shared = {name: effect for name, effect in effects(fixed).items() if not name.startswith((".site", "("))}
    assert effects(stratified).keys() == shared.keys()
    for name, effect in effects(stratified).items():
        assert figures(effect) == pytest.approx(figures(shared[name]))
    (test,) = stratified.regression.tests
    assert test.p == pytest.approx(next(other.p for other in fixed.regression.tests if other.name == test.name))
    assert stratified.regression.parameters == fixed.regression.parameters


@pytest.mark.costly
def test_a_property_of_whole_sites_has_no_estimate_and_crude_ones_are_within_sites():
    table = trial(sites=3).eval("beds = 100 + 70 * centre")
    result = studied(table, "ill ~ age + beds + arm + strata(.site)")
    assert "does not vary" in effects(result)["beds"].reason
    alone = effects(studied(table, "ill ~ age + .site"))["age"]
    assert figures(effects(result, "crude")["age"]) == pytest.approx(figures(alone))


@pytest.mark.costly
@pytest.mark.parametrize("formula", ["ill ~ arm + age + strata(.site)", "pressure ~ strata(.site)"])
def test_the_report_explains_the_missing_intercept(formula):
    page = paper(trial(), formula)._repr_html_()
    assert "Each site had an intercept of its own" in page
    assert "baseline hazard" not in page


@pytest.mark.parametrize(
    ("formula", "settings", "cause"),
    [
        ("ill ~ age + strata(.site, arm)", {}, "only with Surv"),
        ("ill ~ age + strata(.site) + (1 | .site)", {}, "remove one of them"),
        ("grade ~ age + strata(.site)", {"model": "ordinal"}, "use .site"),
    ],
)
def test_other_strata_are_refused(formula, settings, cause):
    with pytest.raises(ValueError, match=cause):
        studied(trial(), formula, **settings)
