"""The survey: pooled figures, mismatches, and what stays at a site."""

import re

import numpy as np
import pytest

from fedjob_client.errors import ClientError
from fedjob_protocol._numerics.sums import centred, power_sums
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import Question, SiteSummary
from fedjob_workloads._tables.checks.local_survey import survey_here
from tests.support.cohorts import cohort, cohorts, trainers


def changed(**columns):
    """Return the sites, with columns of south replaced, or removed with ``None``."""
    sites = cohorts()
    new = {name: change and change(sites["south"]) for name, change in columns.items()}
    return sites | {"south": {name: cells for name, cells in (sites["south"] | new).items() if cells is not None}}


def test_the_pooled_training_rows_are_standardised(tmp_path):
    loaded = trainers(tmp_path, cohorts(), heldOut=0.2)
    survey, preparation = survey_here(loaded)
    x = np.concatenate([each.dataset.train.x for each in loaded.values()])
    numbers = [term.level is None for term in preparation.terms]
    assert (survey.warnings, len(x)) == ((), 384)
    np.testing.assert_allclose(x[:, numbers].mean(axis=0), 0, atol=1e-11)
    np.testing.assert_allclose(x[:, numbers].std(axis=0), 1, rtol=1e-11)


def test_two_words_give_the_same_inputs_as_0_and_1(tmp_path):
    def inputs(sites):
        loaded = trainers(tmp_path, sites)
        survey_here(loaded)
        return np.concatenate([each.dataset.train.x for each in loaded.values()])

    words = {name: site | {"smoker": np.where(site["smoker"], "often", "never")} for name, site in cohorts().items()}
    np.testing.assert_allclose(inputs(words), inputs(cohorts()), atol=1e-11)


def test_a_large_mean_costs_the_spread_no_digits():
    parts = [power_sums(10, 1e12 + shift, 10.0) for shift in (-1, 1)]
    assert centred(20, *map(sum, zip(*parts, strict=True))) == (1e12, 40.0)


def test_neither_order_nor_spelling_changes_the_preparation(tmp_path):
    sites = changed(ward=lambda site: np.char.upper(site["ward"]), ill=lambda site: np.where(site["ill"], "Yes", "no"))
    sites["south"] = {f" {name.title()}": cells for name, cells in reversed(sites["south"].items())}
    expected = survey_here(trainers(tmp_path, cohorts()))[1]
    assert survey_here(trainers(tmp_path, dict(reversed(sites.items()))))[1].metadata == expected.metadata


@pytest.mark.parametrize(
    ("sites", "settings", "expected"),
    [
        (changed(weight=None), {}, "column 'weight' of north, lake is missing at south"),
        (changed(ill=lambda site: site["ill"] + 1), {}, "'ill' has 0, 1 at north, lake; 1, 2 at south"),
        (changed(ill=lambda site: site["ill"] + 1), {"model": "softmax"}, "coded differently"),
        (changed(ill=lambda site: site["ill"] + 1), {"positive": [1]}, "no label in common"),
        (changed(ill=lambda site: ["yse", *site["ill"][1:]]), {}, "some labels at south are too rare"),
        (cohorts(), {"positive": ["sick"]}, "the same class"),
        (cohorts(), {"reference": {"ward": "roof"}}, "use one of east, main, west"),
        (cohorts(), {"classWeights": {"sick": 2}}, "classWeights names 'sick'"),
        (changed(ward=lambda site: site["year"] - 2017), {}, "'ward' has words at north, lake and numbers at south"),
        (changed(ward=lambda site: [name[:2] for name in site["ward"]]), {}, "ea, ma, we at south"),
        (changed(age=lambda site: site["age"] * np.nan), {"missing": "Drop"}, "'age' is empty at south"),
        (changed(age=lambda site: [999, 999, *site["age"][2:]]), {}, "south: column 'age' has a number such as"),
        (changed(weight=lambda site: site["weight"] * 2.2), {}, "south: column 'weight' has mean 1"),
        (changed(weight=lambda site: site["weight"] * 0), {}, "south: column 'weight' is constant"),
        (changed(smoker=lambda site: site["ill"]), {}, "south: column 'smoker' gives the label away"),
        (
            {name: site | {"well": 1 - site["ill"]} for name, site in cohorts().items()},
            {},
            "'well' gives the label away",
        ),
    ],
)
def test_a_mismatch_that_would_give_a_wrong_model_is_an_error(tmp_path, sites, settings, expected):
    survey, preparation = survey_here(trainers(tmp_path, sites, **settings))
    assert preparation is None
    assert [expected in error for error in survey.errors] == [True], survey.errors


@pytest.mark.parametrize(
    ("sites", "expected"),
    [
        (changed(age=lambda site: site["age"] * np.nan), "^south: column 'age' is missing in most rows"),
        (changed(ward=lambda site: np.char.replace(site["ward"], "east", "ost")), "main, ost, west at south"),
        (changed(ill=lambda site: site["ill"] * 0), "^south: few or no rows have the class 1"),
    ],
)
def test_a_difference_is_a_warning(tmp_path, sites, expected):
    survey, preparation = survey_here(trainers(tmp_path, sites))
    assert preparation is not None
    warnings = [line for line in survey.warnings if "reports no effects" not in line]
    assert [bool(re.search(expected, warning)) for warning in warnings] == [True], survey.warnings


@pytest.mark.parametrize(
    ("words", "rule", "is_refused"),
    [
        (["L R", "L R", "links rechts"], {}, True),
        (["L R", "left right"], {}, True),
        (["L R", "L R", "left right"], {"values": {"left": "L", "right": "R"}}, False),
        (["L R", "L R", "left right"], {"valid": ["L", "R", "left", "right"]}, False),
        (["L R", "L R", "left right"], {"valid": ["left", "right"]}, False),
        (["oak elm", "ash fir", "yew box"], {}, False),
        (["oak oak", "oak oak", "elm elm"], {}, False),
    ],
)
def test_a_site_with_its_own_words_is_refused_unless_they_are_declared_or_all_differ(tmp_path, words, rule, is_refused):
    sites = {f"s{at}": cohort(at) | {"side": np.resize(own.split(), 150)} for at, own in enumerate(words)}
    survey, _ = survey_here(trainers(tmp_path, sites, recode={"side": rule}))
    assert ["'side'" in error and "under valid" in error for error in survey.errors] == [True] * is_refused


def test_a_rare_value_is_not_told_and_becomes_a_category_of_its_own(tmp_path):
    loaded = trainers(tmp_path, changed(ward=lambda site: ["prison"] * 4 + list(site["ward"][4:])))
    survey, preparation = survey_here(loaded)
    assert "prison" not in survey.model_dump_json() + preparation.model_dump_json()
    train = loaded["south"].dataset.train
    assert np.flatnonzero(train.x[:, train.names.index(f"ward={OTHER}")]).tolist() == [0, 1, 2, 3]


@pytest.mark.parametrize("usual", [0, ""])
def test_the_sums_do_not_depend_on_numbers_that_few_rows_have(tmp_path, usual):
    def told(rare):
        site = trainers(tmp_path, {"north": cohort(0) | {"dose": [rare] * 4 + [usual] * 146}})["north"]
        return SiteSummary.model_validate_json(site.summary(Question()).model_dump_json())

    assert told(3.5) == told(70.25)


@pytest.mark.parametrize(
    ("sites", "expected"),
    [
        (changed(age=None), "no column 'age'"),
        (changed(ill=lambda site: site["ill"] * 2), r"line \d+, column 'ill': '2'"),
    ],
)
def test_a_site_that_missed_the_survey_is_checked_against_the_model(tmp_path, sites, expected):
    loaded = trainers(tmp_path, sites)
    _, preparation = survey_here({"north": loaded["north"]})
    loaded["lake"].prepare(preparation)
    with pytest.raises(ClientError, match=expected) as refused:
        loaded["south"].prepare(preparation)
    assert "'2'" not in refused.value.public
