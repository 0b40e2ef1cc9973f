"""Figures by predicted risk or propensity, and sums of squared errors, in which one patient can show."""

import numpy as np
import pytest
from scipy.special import expit

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.errors import RefusedError
from fedjob_workloads._studies.rounds.census import Census
from tests.integration.disclosure.patients import patients
from tests.integration.disclosure.protection import MARKER, VICTIM
from tests.support.disclosure.project import LocalProject
from tests.unit.workloads.studies.papers import stored_study

WITH_AND_WITHOUT_CONSENT = pytest.mark.parametrize("has_consent", [True, False], ids=["consent", "default"])


def outside_a_project(table, formula, has_consent, **settings):
    table = table.drop(columns="id").rename(columns={"site": "centre"})
    limits = Disclosure(allow_small_groups=has_consent)
    return stored_study(table, formula, limits=limits, **settings).records[-1].results[0]


def with_one_patient_on_both_drugs():
    table = patients()
    cell = (table.index // 3 % 3).to_numpy(copy=True)
    cell[VICTIM] = 3
    return table.assign(aspirin=cell % 2, statin=cell // 2)


@WITH_AND_WITHOUT_CONSENT
def test_the_groups_of_two_similar_validations_differ_by_one_patient(has_consent):
    table = patients(360)

    def given(pulse):
        return {"validation": {"coefficients": {"(Intercept)": -2, "marker": 0.04, "pulse": pulse}}}

    models = {f"nudged {step}": given(step * 2e-4) for step in (1, 2)}
    result = outside_a_project(table, "ill ~ marker + pulse", has_consent, **given(0), models=models)
    events = [
        [group.events for group in each.validation[0].groups]
        for each in (result, *(model.result for model in result.models))
    ]
    moved = {abs(new - old) for other in events[1:] for old, new in zip(events[0], other, strict=False)}
    assert (1 in moved) is has_consent
    assert any(events) is has_consent


@WITH_AND_WITHOUT_CONSENT
@pytest.mark.parametrize("is_project", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["job", "project"])
def test_the_histograms_of_two_similar_propensities_differ_by_one_patient(tmp_path, is_project, has_consent):
    table = patients(360)
    table["ward"] = np.where(table.ill, "ibis", "heron")
    plan = {"propensity": "ward ~ age + pulse", "models": {"curved": {"propensity": "ward ~ age + log(pulse)"}}}
    if is_project:
        result = LocalProject(tmp_path, table).fit("marker ~ ward", is_exception=has_consent, **plan).result
    else:
        result = outside_a_project(table, "marker ~ ward", has_consent, **plan)
    first, second = ([arm.histogram for arm in each.propensity.arms] for each in (result, result.models[0].result))
    assert (1 in np.abs(np.subtract(first, second))) is has_consent
    assert any(first) is has_consent


@pytest.mark.parametrize("settings", [{"validation": "apparent"}, {"propensity": "ward ~ age"}])
def test_a_site_sends_no_groups_to_a_server_that_ignores_its_refusal(monkeypatch, settings):
    update = Census.update
    monkeypatch.setattr(Census, "update", lambda *arguments: update(*arguments) | {"ungrouped": 0})
    with pytest.raises(RefusedError, match="allowSmallGroups"):
        outside_a_project(patients(), "marker ~ ward", has_consent=False, **settings)


@WITH_AND_WITHOUT_CONSENT
@pytest.mark.parametrize("of_age", [0, 1e-9])
def test_the_brier_score_of_two_factors_has_the_outcome_of_their_only_common_patient(has_consent, of_age):
    table = with_one_patient_on_both_drugs()
    table.loc[VICTIM, "ill"] = 1
    given = {"coefficients": {"(Intercept)": 0, "aspirin": 1, "statin": 1, "age": of_age}}
    if not has_consent:
        with pytest.raises(RefusedError, match="aspirin with statin could set apart"):
            outside_a_project(table, "ill ~ aspirin + statin + age", has_consent, validation=given)
        del given["coefficients"]["age"]  # the fit then only counts that patient
        (found,) = outside_a_project(table, "ill ~ aspirin + statin", has_consent, validation=given).validation
        assert found.total is None
        assert "combination" in found.reason
        return
    (found,) = outside_a_project(table, "ill ~ aspirin + statin + age", has_consent, validation=given).validation

    # The fit has told the rows of each cell, and the events with each drug.
    drugs = table.aspirin + table.statin
    neither, one, both = expit([0, 1, 2])
    (brier,) = (measure.estimate for measure in found.measures if measure.name == "brier")
    risks_of_ill = (table.ill.sum() + (expit(drugs) ** 2).sum() - brier * len(table)) / 2
    excess = risks_of_ill - neither * table.ill.sum() - (one - neither) * (table.ill @ drugs)
    assert excess / (both - 2 * one + neither) == pytest.approx(1, abs=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("formula", "settings"),
    [
        ("marker ~ aspirin + statin", {"robust": True}),
        ("marker ~ aspirin + statin + cluster(household)", {}),
        ("ill ~ aspirin + statin", {"robust": True}),
    ],
)
def test_robust_errors_need_enough_patients_in_each_pair_of_factors(tmp_path, formula, settings):
    table = with_one_patient_on_both_drugs()
    project = LocalProject(tmp_path, table.assign(household=table.index))
    assert "aspirin with statin" in (project.ask(formula, **settings).refusal or "")
    project.fit(formula.removesuffix(" + cluster(household)"))


def test_robust_errors_have_the_residual_of_the_only_patient_in_such_a_pair(tmp_path):
    project = LocalProject(tmp_path, with_one_patient_on_both_drugs())
    analysis = project.fit("marker ~ aspirin + statin", robust=True, is_exception=True)
    state = analysis.exchanges[-1].state
    to_units = np.diag(state["design.scale"])
    to_units[1:, 0] = state["design.centre"][1:]
    (variance,) = analysis.totals("model.variance")
    predicted = sum(each["estimate"] for each in analysis.report.coefficients)
    assert (to_units @ variance @ to_units.T)[1, 2] == pytest.approx((MARKER - predicted) ** 2)
