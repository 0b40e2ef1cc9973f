"""A study whose sites lack rows or values, and the doubts about its event."""

from contextlib import nullcontext

import pytest

from fedjob_client.errors import DataError
from fedjob_client.testing import simulate
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.algorithm import Study
from tests.unit.workloads.tables.test_codes import MASKS, ROW, assert_warns, patients, surveyed

EMPTY = [None] * len(ROW)


def test_the_dot_leaves_out_a_column_that_no_site_can_use(tmp_path):
    tables = [patients(0, dose=EMPTY, seen=EMPTY), patients(1, dose=EMPTY, seen=["2020-01-02"] * len(ROW))]
    study = Study(formula="ill ~ .")
    assert simulate(study, tables).results[0].flow.analysed == 240
    assert "column 'dose' is left out: it has no values at s0, s1" in surveyed(tmp_path, tables, study).notes


@pytest.mark.parametrize("other", [{"dose": EMPTY}, {"dose": ["2020-01-02"] * len(ROW)}, {}])
def test_a_dot_that_differs_between_sites_is_refused(other):
    with pytest.raises(DataError, match=r"'dose' .* at site-1.*the formula's terms"):
        simulate(Study(formula="ill ~ ."), [patients(0, dose=ROW), patients(1, **other)])


@pytest.mark.costly
@MASKS
@pytest.mark.parametrize("column", ["age", "ward"])
def test_a_site_without_rows_is_not_compared(tmp_path, is_masked, column):
    tables, study = [patients(0), patients(1), patients(2, **{column: EMPTY})], Study(formula="ill ~ age + ward")
    assert_warns(surveyed(tmp_path, tables, study, is_masked=is_masked))
    assert "no complete row" in simulate(study, tables).results[0].warnings[0]


def test_a_reference_counts_where_its_column_is_used():
    def slope(formula, reference, **settings):
        end = simulate(Study(formula=formula, **settings), [patients(0)], parameters={"reference": reference})
        return next(each.adjusted.estimate for each in end.results[0].regression.coefficients if each.parts)

    assert slope("age ~ ward", {"ward": "main"}) == pytest.approx(-slope("age ~ ward", {}))
    assert slope("age ~ ill", {"ward": "main"}) == slope("age ~ ill", {})
    with pytest.raises(DataError, match="did you mean 'ward'"):
        slope("age ~ ward", {"wart": "main"})
    with pytest.raises(AlgorithmError, match="no row of any site is in the subset"):
        slope("age ~ ward", {"ward": "main"}, subset="age > 200")


@pytest.mark.parametrize(
    ("values", "positive", "expected"),
    [
        (["case", "control"], [], "strategy.parameters.positive"),
        (["case", "control"], ["control"], None),
        (["Yes", "No", "Unknown"], ["Yes"], "such as Unknown"),
        (["alive", "dead", "died"], ["dead"], "several words for death"),
    ],
)
def test_a_doubtful_event_is_refused(values, positive, expected):
    table = patients(0, ill=values * (len(ROW) // len(values)))
    with pytest.raises(AlgorithmError, match=expected) if expected else nullcontext():
        (result,) = simulate(Study(formula="ill ~ age", positive=positive), [table]).results
        assert result.warnings == ()
