"""The intervals agree with libraries, and cover the truth in simulations."""

import numpy as np
import pytest
import statsmodels.api as sm
from scipy import stats
from sklearn.metrics import confusion_matrix, roc_curve

from fedjob_client._baseline.figures import Evaluated, compared_metrics, confusions, rocs
from fedjob_client._baseline.intervals import Intervals, of_aucs, of_means, of_shares
from fedjob_client._baseline.outcomes import _of_classes
from fedjob_client._models.ranking import class_metrics
from fedjob_protocol._records.local_baseline import MAX_ROC_STEPS

TRIALS = 1000


def coverage(draw, truth):
    random = np.random.default_rng(0)
    intervals = [draw(random).difference for _ in range(TRIALS)]
    return np.mean([each is None or each[0] <= truth <= each[1] for each in intervals])


@pytest.mark.parametrize("hits", [0, 3, 37, 40])
def test_a_share_has_the_interval_of_wilson(hits):
    flags = np.arange(40) < hits
    expected = stats.binomtest(hits, 40).proportion_ci(method="wilson")
    assert of_shares(flags, ~flags).first == pytest.approx(tuple(expected), abs=1e-9)


def test_means_have_the_intervals_of_student_extended_towards_a_long_tail():
    skewed = np.random.default_rng(0).gamma(1, size=(2, 50))
    first, second = np.hstack([20 + skewed, 20 - skewed])
    found = of_means(first, second)
    assert found.first == pytest.approx(tuple(stats.ttest_1samp(first, 0).confidence_interval()))
    assert found.difference == pytest.approx(tuple(stats.ttest_rel(first, second).confidence_interval()))
    (low, high), student = of_means(*skewed).first, stats.ttest_1samp(skewed[0], 0).confidence_interval()
    assert (low, high > student.high) == (pytest.approx(student.low), True)


def test_tokens_and_patients_have_the_interval_of_a_clustered_regression():
    random = np.random.default_rng(0)
    groups, weights = random.integers(0, 40, 300), random.integers(1, 30, 300).astype(float)
    first, second = random.normal(5, 1, 40)[groups] + random.normal(size=(2, 300)) * [[1], [2]]
    fit = sm.WLS(first - second, np.ones(300), weights).fit(cov_type="cluster", cov_kwds={"groups": groups}, use_t=True)
    found, expected = of_means(first, second, weights, groups).difference, fit.conf_int()[0]
    assert np.isclose(found, expected).any()  # the other end is that of the longer tail
    assert found == pytest.approx(tuple(expected), abs=0.1 * np.ptp(expected))


def test_too_few_or_equal_examples_give_no_interval():
    values = np.arange(60.0)
    assert of_means(values[:29], values[:29] ** 2) == of_means(values, values**2, groups=values // 3) == Intervals()
    assert of_means(values, values).difference is None
    assert of_aucs(values, -values, values < 9) == Intervals()


@pytest.mark.parametrize(("size", "gained", "lost"), [(20, 0.1, 0.1), (50, 0.02, 0.0), (200, 0.15, 0.05)])
def test_the_difference_of_shares_is_covered(size, gained, lost):
    def draw(random):
        kind = random.choice(3, size, p=[gained, lost, 1 - gained - lost])
        return of_shares(kind != 1, kind != 0)

    assert coverage(draw, gained - lost) >= 0.94


@pytest.mark.parametrize(("size", "least"), [(30, 0.92), (300, 0.94)])
def test_the_difference_of_skewed_losses_is_nearly_covered(size, least):
    def losses(random, count):
        margin = random.normal(1.5, 1.5, count)
        return np.logaddexp(0, -margin), np.logaddexp(0, -1.5 * (margin + random.normal(size=count)))

    truth = np.mean(np.subtract(*losses(np.random.default_rng(1), 1_000_000)))
    assert least <= coverage(lambda random: of_means(*losses(random, size)), truth) <= 0.98


@pytest.mark.parametrize(("yes", "no"), [(10, 40), (100, 100)])
def test_the_difference_of_aucs_is_covered(yes, no):
    is_yes = np.arange(yes + no) < yes

    def draw(random):
        shared, own = random.normal(size=(2, yes + no))
        return of_aucs(shared + 1.2 * is_yes, 0.8 * shared + 0.6 * own + 0.7 * is_yes, is_yes)

    assert 0.92 <= coverage(draw, stats.norm.cdf(1.2 / 2**0.5) - stats.norm.cdf(0.7 / 2**0.5)) <= 0.97


def classifier(y, strength, seed):
    chance = 1 / (1 + np.exp(-strength * (2 * y - 1) - np.random.default_rng(seed).normal(size=len(y))))
    both = np.column_stack([1 - chance, chance])
    outcomes = _of_classes(np.log(both), y)
    return Evaluated({name: at.mean() for name, at in outcomes.values.items()} | class_metrics(both, y), outcomes)


def test_without_a_limit_matrix_and_curve_are_those_of_scikit_learn():
    y = np.arange(200) % 2
    one, other = classifier(y, 1, 0), classifier(y, 0.3, 1)
    assert np.array_equal(confusions(one, other, 1).alone, confusion_matrix(y, other.outcomes.predicted))
    false, true, _ = roc_curve(y, one.outcomes.scores, drop_intermediate=False)
    found = rocs(one, other, 1).federated
    assert len(found) == MAX_ROC_STEPS + 1
    assert set(found) <= set(zip(false.round(3), true.round(3), strict=True))
    assert all(each.difference_interval for each in compared_metrics(one, other, 1).values())


@pytest.mark.parametrize("seed", range(20))
def test_no_figure_has_a_small_count(seed):
    y = (np.arange(90) < 8 + seed).astype(int)
    one, other = classifier(y, 1, seed), classifier(y, 1.5, seed + 1)
    true, shown = confusion_matrix(y, other.outcomes.predicted), np.array(confusions(one, other, 5).alone, float)
    assert np.array_equal(shown, np.where(true < 5, np.nan, 5 * np.round(true / 5)), equal_nan=True)
    assert ("sensitivity" in compared_metrics(one, other, 5)) == (not ((true > 0) & (true < 5)).any())
    steps = np.diff(np.round(np.array(rocs(one, other, 5).alone) * np.bincount(y)), axis=0)
    assert ((steps == 0) | (steps >= 5)).all()
    assert rocs(one, other, 30) is None


def test_examples_in_another_order_are_not_paired():
    y = np.arange(200) % 2
    one, other = classifier(y, 1, 0), classifier(y[::-1], 1, 1)
    assert not any(each.difference_interval for each in compared_metrics(one, other, 1).values())


def test_a_site_leaves_the_rounding_of_intervals_to_the_report():
    y = np.arange(200) % 2
    one, other = classifier(y, 1, 0), classifier(y, 0.3, 1)
    expected = of_means(one.values("loss"), other.values("loss"))
    assert compared_metrics(one, other, 1)["loss"].difference_interval == pytest.approx(expected.difference, rel=1e-12)
