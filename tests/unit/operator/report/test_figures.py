"""The figures of a report: intervals, the forest plot's axis, and small counts that cannot be worked out."""

import math
from collections import defaultdict
from itertools import accumulate, pairwise, product
from types import SimpleNamespace

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from scipy import stats

from fedjob_client._models.ranking import class_sums
from fedjob_operator._report.axes import WIDTH, axis_for
from fedjob_operator._report.document import Coefficient
from fedjob_operator._report.performance import HiddenClasses, overall_figures, overall_metrics, site_metrics
from fedjob_operator._report.roc import auc_interval, curves
from fedjob_operator._report.suppression import hidden_cells, suppressed
from fedjob_protocol._numerics.distributions import critical_value, p_value
from fedjob_protocol._numerics.sums import power_sums, to_fixed
from fedjob_protocol._tables.summary import (
    ColumnSummary,
    Design,
    Kind,
    Level,
    Outcome,
    SiteSummary,
    SurveyedSite,
    TableSurvey,
)
from fedjob_protocol.aggregator_api import ClientEvaluation
from fedjob_workloads._tables.paper.characteristics import hidden_classes, table_one
from fedjob_workloads._tables.paper.regression_methods import _intercepts
from fedjob_workloads._tables.paper.row_counts import row_counts, without_row_counts
from fedjob_workloads._tables.survey.mismatches import compare
from fedjob_workloads._tables.survey.pooling import pool


@pytest.mark.parametrize("degrees", [None, 1, 2, 3, 10, 57, 1000, 10**5, 10**7])
def test_intervals_and_p_values_are_those_of_scipy(degrees):
    law = stats.norm() if degrees is None else stats.t(degrees)
    assert critical_value(degrees) == pytest.approx(law.ppf(0.975), rel=1e-7)
    for statistic in (0, 1e-9, 0.3, -1, 1.7, 1.75, 2.5, -8, 30, math.inf):
        assert p_value(statistic, degrees) == pytest.approx(2 * law.sf(abs(statistic)), rel=1e-6, abs=0)


@given(st.lists(st.floats(-1e9, 1e9, width=32), min_size=3, max_size=3), st.booleans())
def test_the_forest_plot_has_no_effect_on_its_axis_and_keeps_the_order(values, is_ratio):
    low, estimate, high = sorted(values)
    axis = axis_for([Coefficient(term="x", column="x", low=low, estimate=estimate, high=high)], is_ratio=is_ratio)
    assert axis.ticks[0] == ("1" if is_ratio else "0")
    assert 0 < axis.x(low) <= axis.x(estimate) <= axis.x(high) < WIDTH


@pytest.mark.parametrize(("cells", "largest"), [(2, 20), (3, 12), (4, 8)])
def test_a_reader_who_knows_total_and_rule_cannot_work_out_a_small_count(cells, largest):
    alike = defaultdict(list)
    for counts in product(range(largest + 1), repeat=cells):
        alike[sum(counts), *suppressed(counts, 5)].append(counts)
    certain = {min(values) for tables in alike.values() for values in zip(*tables, strict=True) if len({*values}) == 1}
    assert certain == {0, *range(5, largest + 1)}


def category(counts, missing=0):
    """Summarise a column as a site does whose policy lets it tell every count."""
    levels = [Level(key=f"v{at}", name=f"v{at}", rows=rows) for at, rows in enumerate(counts) if rows]
    return ColumnSummary(key="x", name="X", kind=Kind.CATEGORY, levels=levels, missing=missing)


def site(name, column, classes, **counts):
    label, design = category(classes), Design(outcome=Outcome.CLASSES, label="y")
    about = {"rows": sum(classes), "held_out": 0, "min_cell": 1} | counts
    summary = SiteSummary(design=design, label=label, outcome=label, columns=[column], **about)
    return SurveyedSite(client=0, name=name, summary=summary)


@given(st.lists(st.lists(st.integers(0, 12), min_size=4, max_size=4).filter(sum), min_size=1, max_size=4))
def test_table_1_has_true_totals_and_hides_the_cells_that_would_tell_a_small_count(tables):
    tables = [*tables, [20] * 4]
    sites = [site(str(at), category(own[:3], own[3]), [sum(own)]) for at, own in enumerate(tables)]
    zeros = {(i, j) for i, own in enumerate(tables) for j in range(3) if own[j] == 0 and any(own[:3])}
    found, sizes, hidden = table_one(sites)[0], row_counts(sites)[0], hidden_cells(tables, 5, zeros)
    assert [cell.count for cell in sizes.sites.values()] == suppressed([*map(sum, tables)], 5)
    assert sizes.overall.count == sum(map(sum, tables))
    for j, row in enumerate([*found.levels, found.missing]):
        assert (row.overall.count, row.overall.is_partial) == (sum(own[j] for own in tables), False)
        expected = [None if (i, j) in hidden else own[j] for i, own in enumerate(tables)]
        assert [cell.count for cell in row.sites.values()] == expected


@pytest.mark.parametrize(
    ("told", "rare", "totals"),
    [([17, 20, 0], None, [47, 50, 33]), ([37, 0, 0], {"v1": 1, "v2": 2}, [67, 31, 32]), ([37, 0, 0], None, [30] * 3)],
)
def test_a_total_is_only_partial_if_a_rare_count_does_not_follow_from_the_survey(told, rare, totals):
    own = category(told).model_copy(update={"has_rare": True, "rare_rows": rare})
    levels = table_one([site("a", own, [40]), site("b", category([30] * 3), [90])])[0].levels
    assert [(row.overall.count, row.overall.is_partial) for row in levels] == [(at, sum(totals) < 130) for at in totals]
    assert levels[2].sites["a"].count is None


def test_a_site_without_a_class_has_no_counts_of_classes_and_no_metrics():
    classes = {"a": [30, 0], "b": [20, 20], "c": [40, 40]}
    sites = [site(name, category([sum(own)]), own) for name, own in classes.items()]
    constant, outcome = table_one(sites)
    assert [(row.name, row.overall.count) for row in constant.levels] == [("(Other)", None)]
    assert outcome.hidden_sites == {"a", "b"}
    evaluation = ClientEvaluation.model_construct(examples=30, metrics={"accuracy": 0.8})
    shown = site_metrics(dict.fromkeys(classes, evaluation), sites, hidden_classes(sites), is_binary=False)
    assert [name for name, metrics in shown.items() if metrics] == ["c"]


def test_the_rows_that_metrics_lack_do_not_follow_from_the_total():
    sites = [site(str(rows), category([4 * rows]), [4 * rows], held_out=rows) for rows in (3, 10, 20)]
    assert [row_counts(sites, evaluated)[1].overall.count for evaluated in (33, 30)] == [33, 20]


def test_few_gaps_and_few_rows_left_out_are_hidden_and_means_are_rounded():
    def numbers(missing):
        total, squares = power_sums(50 - missing, 2900 / 48, 4900)
        sums = {"counted": 50 - missing, "total": total, "squares": squares}
        return ColumnSummary(key="x", name="X", kind=Kind.NUMBER, missing=missing, **sums)

    sites = [site("a", numbers(2), [25, 25], without_label=1), site("b", numbers(10), [25, 25], without_label=7)]
    assert "a: fewer than 5 rows without a label are left out" in compare(sites, "logistic").notes
    age = table_one(sites)[0]
    assert (age.numbers.sites["a"].mean, age.numbers.sites["a"].standard_deviation) == (60.4, 10.2)
    for row, total in ((age.missing, 12), (row_counts(sites)[2], 8)):
        assert [cell.count for cell in (*row.sites.values(), row.overall)] == [None, None, total]
    assert not [note for note in without_row_counts(compare(sites, "logistic").notes) if "7" in note]


def test_metrics_on_the_training_rows_do_not_give_a_rare_outcome_away():
    classes = {"rare": [1, 45], "small": [20, 30], "large": [70, 80]}
    sites = [site(name, category([sum(counts)]), counts) for name, counts in classes.items()]
    ill = table_one(sites, is_evaluated=True)[-1].levels[1]
    assert [cell.count for cell in (*ill.sites.values(), ill.overall)] == [None, None, 80, 155]
    evaluations = {name: ClientEvaluation(client=0, examples=50, metrics={"loss": 0.25}) for name in classes}
    assert site_metrics(evaluations, sites, hidden_classes(sites), is_binary=False) == {
        "rare": {},
        "small": {},
        "large": {"loss": 0.25},
    }

    def overall(rows):
        final = SimpleNamespace(metrics={"accuracy": 0.55, "auc": 2 / 3}, evaluation_examples=rows, sums={"rows": 1})
        return overall_figures(
            SimpleNamespace(final=final, survey=TableSurvey(sites=sites), is_apparent=True), hidden_classes(sites)
        )

    assert overall(246) == ({"accuracy": 0.55, "auc": 2 / 3}, {"rows": 1})
    assert overall(246 - 46) == ({"auc": 0.667}, {})


def test_the_interval_of_the_auc_is_close_to_that_of_all_pairs():
    random = np.random.default_rng(1)
    risks = random.beta(2, 5, 600)
    y = random.random(600) < risks
    pairs = risks[y, None] > risks[~y]
    error = math.hypot(stats.sem(pairs.mean(0)), stats.sem(pairs.mean(1)))
    sums = {name: to_fixed(total) for name, total in class_sums(np.c_[1 - risks, risks], y, 5).items()}
    assert auc_interval(pairs.mean(), sums) == pytest.approx(stats.norm.interval(0.95, pairs.mean(), error), abs=2e-4)


def evaluation(yes, no):
    rates = {"sensitivity": (yes - 1) / yes, "specificity": 1.0, "accuracy": 1 - 1 / (yes + no), "auc": 0.9}
    return ClientEvaluation(client=0, examples=yes + no, metrics=rates)


def test_metrics_of_a_rare_class_or_few_rows_are_hidden_with_those_of_another_site():
    others = {"small": evaluation(10, 10), "large": evaluation(30, 30)}
    assert site_metrics({"rare": evaluation(48, 2), **others}, [], HiddenClasses(), is_binary=True) == {
        "rare": {},
        "small": {},
        "large": {"accuracy": 0.983, "auc": 0.9, "sensitivity": 0.967, "specificity": 1},
    }
    assert [
        len(found)
        for found in site_metrics({"tiny": evaluation(2, 1), **others}, [], HiddenClasses(), is_binary=True).values()
    ] == [0, 0, 4]
    sums = {"yes": to_fixed(48), "no": to_fixed(2)}
    assert overall_metrics(evaluation(48, 2).metrics, 50, sums, 5) == {}


@given(st.lists(st.tuples(st.integers(0, 9), st.integers(0, 9)), min_size=1, max_size=40))
def test_the_curves_have_all_rows_and_no_small_step(counts):
    counts = [(5, 5), *counts, (5, 5)]
    sums = {}
    for at, (yes, no) in enumerate(counts):
        sums |= {f"n/{at}": to_fixed(yes + no), f"y/{at}": to_fixed(yes), f"p/{at}": to_fixed((yes + no) * at / 42)}
    roc, groups = curves(sums, 5)
    yes, no = map(sum, zip(*counts, strict=True))
    corners = [(round((1 - point.sensitivity) * yes), round(point.specificity * no)) for point in roc]
    assert (corners[0], corners[-1], sum(group.rows for group in groups)) == ((0, 0), (yes, no), yes + no)
    assert not {high[at] - low[at] for low, high in pairwise(corners) for at in (0, 1)} & {1, 2, 3, 4}
    assert set(accumulate(group.rows for group in groups)) <= set(map(sum, corners))


@pytest.mark.parametrize(
    ("first", "second", "words"), [([30], [0, 30], "differ by X"), ([20, 10], [10, 20], "share one intercept")]
)
def test_the_methods_claim_one_intercept_unless_a_column_is_the_site(first, second, words):
    survey, preparation = pool([site("a", category(first), [15, 15]), site("b", category(second), [15, 15])], "softmax")
    assert words in _intercepts(SimpleNamespace(survey=survey), preparation)


@pytest.mark.parametrize(
    "rows", ["rows with missing values", "images without a label", "rows with gaps", "pictures without a label"]
)
def test_notes_with_counts_are_dropped_also_in_the_words_of_released_versions(rows: str):
    assert without_row_counts([f"a: 7 {rows} are left out"]) == ()
