"""An analysis sees the cells of the files, and none of their rows is lost."""

import numpy as np
import pandas as pd
import pytest
from numpy.testing import assert_allclose, assert_array_equal
from statsmodels.duration.survfunc import SurvfuncRight

from fedjob_client.errors import ClientError
from fedjob_client.testing import simulate
from fedjob_protocol.algorithms import AlgorithmError, Analysis, DisclosureError, Sum
from fedjob_workloads._tables.newton.strategy import Newton
from tests.support.analyses import Survival
from tests.support.cohorts import OUTCOMES, cohorts

SITE = {
    "Dose": [1.5, None, 4.0, 2.5] * 6,
    "Arm": ["Drug", "placebo", None, "drug "] * 6,
    "Cured": ["yes", "no", "no", None] * 6,
    "Stage": [1, 2, 4, 4] * 6,
    "Beds": [300] * 24,
    "Patient ID": [f"P-{1000 + at}" for at in range(24)],
}


class Peek(Analysis):
    def ask(self, state):
        return {"rows": Sum()}

    def contribute(self, state, site):
        self.table = site.table
        return {"rows": len(site.table)}

    def update(self, state, totals):
        return state.complete()

    def report(self, state):
        return []


def peek(*sites, **parameters):
    """Return the last site's table, and the end of the run."""
    end = simulate(analysis := Peek(), sites or [SITE], parameters=parameters)
    return analysis.table, end


def test_all_rows_arrive_with_their_gaps():
    table, end = peek(label="Cured")
    assert (len(table), table.columns, end.warnings) == (24, ("arm", "beds", "cured", "dose", "stage"), ())
    assert_array_equal(table.numbers(" DOSE"), [1.5, np.nan, 4, 2.5] * 6)
    assert_array_equal(table.numbers("Beds"), SITE["Beds"])
    assert_array_equal(table.outcome, [1, 0, 0, np.nan] * 6)
    assert_array_equal(table.codes("Cured"), [1, 0, 0, -1] * 6)
    assert [term.name for term in end.state.preparation.terms] == ["arm=placebo", "beds", "dose", "stage"]
    assert np.argwhere(np.isnan(table.design_matrix()[:4])).tolist() == [[1, 2], [2, 0]]
    dose = table.numbers("dose")
    assert_allclose(table.design_matrix(fill=True)[:, 2], np.nan_to_num((dose - np.nanmean(dose)) / np.nanstd(dose)))


def test_a_change_of_an_array_does_not_reach_the_next_step():
    table, _ = peek()
    table.numbers("stage")[:] = 0
    assert_array_equal(table.numbers("stage"), SITE["Stage"])


def test_categories_are_coded_against_the_levels_of_all_sites():
    table, end = peek(SITE | {"Arm": ["Diet"] * 23 + ["surgery"]}, pd.DataFrame(SITE), categorical=["Stage"])
    assert end.state.levels("ARM") == ("diet", "drug", "placebo", "(Other)")
    assert_array_equal(table.codes("Arm"), [1, 2, -1, 1] * 6)
    assert_array_equal(table.indicators("Stage").sum(axis=0), [6, 6, 12])
    assert_array_equal(table.numbers("Stage"), SITE["Stage"])


def test_positive_makes_an_outcome_of_ones_and_zeros():
    assert_array_equal(peek(label="Arm", positive=["Drug"])[0].outcome, [1, 0, np.nan, 1] * 6)


def test_rows_are_left_out_only_on_request():
    table, end = peek(heldOut=0.25)
    assert len(table) == 18
    assert "site-0: the analysis lacks the rows that heldOut or testPath holds out" in end.warnings
    assert len(peek(missing="Drop")[0]) == 6


@pytest.mark.parametrize(
    ("use", "message"),
    [
        (lambda table: table.numbers("Dosis"), "no column 'Dosis', only arm, cured, dose, stage"),
        (lambda table: table.numbers("Beds"), "no column 'Beds'"),
        (lambda table: table.codes("Patient ID"), "no column 'Patient ID'"),
        (lambda table: table.numbers("Arm"), "has categories, not numbers"),
        (lambda table: table.codes("Stage"), "list it in data.parameters.categorical"),
        (lambda table: table.codes("Dose"), "list it in data.parameters.categorical"),
        (lambda table: table.outcome, "name its column in data.parameters.label"),
        (lambda table: table.time, "name its column in data.parameters.time"),
        (lambda table: table.examples, "needs a model"),
        (lambda table: table.family, "is no regression"),
    ],
)
def test_a_wrong_use_of_a_column_names_the_remedy(use, message):
    table, _ = peek(SITE | {"Dose": [0, 0.5, 1] * 8}, ignore=["Beds"])
    with pytest.raises(AlgorithmError, match=message):
        use(table)


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ({"missing": "Fill"}, "fills no missing values"),
        ({"time": "Dose"}, "both time and event"),
        ({"positive": [1]}, "needs a column"),
        ({"label": "Arm", "positive": ["drugs"]}, "but positive is"),
        ({"time": "Dose", "event": "Stage"}, "neither yes nor no"),
    ],
)
def test_settings_that_would_mislead_are_refused(parameters, message):
    with pytest.raises(ClientError, match=message):
        peek(**parameters)


def test_a_cross_table_and_survival_curves_equal_those_of_the_pooled_rows():
    sites = cohorts("cox")
    sites["south"]["days"][::5] = np.nan
    table, curve, _ = simulate(Survival(), sites, parameters=OUTCOMES["cox"], statistics={}).results
    pooled = pd.concat(map(pd.DataFrame, sites.values()), ignore_index=True)
    assert table.rows == tuple(pd.crosstab(pooled.ward, pooled.smoker).itertuples(name=None))
    for ward, rows in pooled.dropna().groupby("ward"):
        reference, ours = SurvfuncRight(rows.days, rows.died), dict(curve.lines[ward])
        early = reference.surv_times < 12
        assert_allclose([ours[day] for day in reference.surv_times[early]], reference.surv_prob[early])


def test_a_site_with_limits_refuses_before_the_first_question():
    class Shy(Peek):
        def ask(self, state):
            raise AssertionError

        def check_disclosure(self, state, site):
            if site.table.indicators("Arm").sum(axis=0).min() < 2 * site.min_cell:
                raise DisclosureError("an arm is too small")

    with pytest.raises(DisclosureError, match=r"^an arm is too small$"):
        simulate(Shy(), [SITE], statistics={})
    with pytest.raises(DisclosureError, match=r"7 parameters are more than 0\.05 times this site's 80 rows"):
        simulate(Newton(), cohorts(), model="logistic", statistics={"maxParameterRatio": 0.05})


def test_the_rule_on_small_groups_covers_the_label_of_an_analysis():
    site = SITE | {"Arm": ["drug"] * 23 + ["diet"]}
    with pytest.raises(DisclosureError, match="allowSmallGroups: fewer than 5 rows have some value of arm"):
        simulate(Peek(), [site], parameters={"label": "Arm"}, statistics={})


@pytest.mark.parametrize("names", [["Dose"], ["Arm"], ["Arm", "Cured"]])
def test_a_table_needs_neither_two_columns_nor_numbers(names):
    table, _ = peek({name: SITE[name] for name in names})
    assert (len(table), table.columns) == (24, tuple(map(str.lower, names)))
