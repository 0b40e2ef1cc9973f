"""The survey gives trees the same inputs and the same task, however the rows are spread."""

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.errors import ClientError
from fedjob_protocol._tables.preparation import OTHER
from fedjob_protocol._tables.summary import Outcome
from fedjob_workloads._trees.boosting.forest import Forest
from tests.unit.workloads.trees.sites import site, surveyed, written

ROWS = 60
NOISE = [(row * 37 % 23) / 4 for row in range(ROWS)]
SPREADS = ([None], [range(20), range(20, 40), range(40, ROWS)], [range(at, ROWS, 7) for at in range(7)])


def mixed():
    return {
        "Weight": [None if row < 20 else 50 + row / 3 for row in range(ROWS)],
        "ward": [None if row >= 40 else "rare" if row in (3, 25) else "ab"[row % 2] for row in range(ROWS)],
        "smoker": ["yes" if row % 3 else "no" for row in range(ROWS)],
        "seen": [1 if row % 5 else None for row in range(ROWS)],
        "marked": ["x" if row % 4 else None for row in range(ROWS)],
        "label": ["ill" if row < 20 or row % 7 == 1 else "healthy" for row in range(ROWS)],
    }


def test_the_preparation_does_not_depend_on_the_spread(tmp_path):
    found = [surveyed(tmp_path, mixed(), parts)[1] for parts in SPREADS]
    assert len({str(each.metadata) for each in found}) == 1
    inputs = {feature.key: feature.levels for feature in found[0].inputs}
    assert inputs == {"marked": ("x",), "seen": None, "smoker": None, "ward": ("a", "b", "rare"), "weight": None}
    assert found[0].classes == ("healthy", "ill")


def test_inputs_keep_gaps_units_and_categories(tmp_path):
    _, preparation, sites = surveyed(tmp_path, mixed(), SPREADS[1])
    assert all(each.dataset.__dict__.get("train") is None for each in sites)
    x = np.concatenate([each.dataset.train.x for each in sites])
    assert x.dtype == np.float32
    expected = [[0, 1, 0, 2, np.nan], [np.nan, np.nan, 1, 0, 50 + 20 / 3], [0, 1, 1, np.nan, 50 + 41 / 3]]
    np.testing.assert_array_equal(x[[3, 20, 41]], np.float32(expected))
    rows = [each.prepared_rows() for each in sites]
    np.testing.assert_array_equal(np.concatenate([each.numbers("weight") for each in rows]).astype("f4"), x[:, 4])
    np.testing.assert_array_equal(np.concatenate([each.codes("ward") for each in rows]), np.nan_to_num(x[:, 3], nan=-1))
    assert np.concatenate([each.outcome for each in rows]).tolist() == [name == "ill" for name in mixed()["label"]]
    assert Forest.of(sites[0].init(0)).fits(preparation)


def test_an_event_that_only_the_alphabet_would_choose_has_to_be_named(tmp_path):
    columns = {"x": NOISE, "label": ["ill", "well", "well"] * 20}
    survey, preparation, _ = surveyed(tmp_path, columns)
    assert preparation is None
    assert "name the event in data.parameters.positive" in survey.errors[0]
    _, _, (trainer,) = surveyed(tmp_path, columns, positive=["ill"])
    assert trainer.prepared_rows().outcome.tolist() == [1, 0, 0] * 20


def test_no_warning_speaks_of_filled_gaps(tmp_path):
    columns = {"x": NOISE * 2, "sparse": [row if row % 5 == 0 else None for row in range(120)], "label": [0, 1] * 60}
    survey, _, _ = surveyed(tmp_path, columns)
    assert survey.warnings == ("site-0: column 'sparse' is missing in most rows",)


def test_a_rare_yes_counts_although_only_another_site_has_a_third_answer(tmp_path):
    columns = {"smoker": ["yes", *["no"] * 39, *["formerly"] * 20], "label": [0, 1] * 30}
    _, preparation, _ = surveyed(tmp_path, columns, [range(30), range(30, ROWS)])
    assert preparation.feature("smoker").levels == ("0", "1", "formerly")


def test_members_do_not_name_rare_values(tmp_path):
    _, preparation, _ = surveyed(tmp_path, mixed(), limits=Disclosure(allow_small_groups=True))
    assert preparation.feature("ward").levels == ("a", "b", OTHER)


@pytest.mark.costly
@pytest.mark.parametrize("parts", SPREADS)
@pytest.mark.parametrize(
    ("labels", "classes"),
    [
        ([row // 30 for row in range(ROWS)], ("0", "1")),
        ([0.5 + row // 30 for row in range(ROWS)], ("0.5", "1.5")),
        ([int(row == 7) for row in range(ROWS)], ("0", "1")),
        ([row // 20 for row in range(ROWS)], ("0", "1", "2")),
        ([row // 20 / 2 for row in range(ROWS)], ()),
        ([row // 5 for row in range(ROWS)], ()),
        ([0 if row < 20 else row * 1.5 for row in range(ROWS)], ()),
        (["n" if row < 30 else "p" for row in range(ROWS)], ("n", "p")),
    ],
)
def test_the_labels_of_all_sites_decide_the_task(tmp_path, parts, labels, classes):
    survey, preparation, sites = surveyed(tmp_path, {"x": NOISE, "label": labels}, parts)
    assert survey.errors == ()
    assert (preparation.classes, preparation.mean, preparation.scale) == (classes, 0, 1)
    assert any("count as classes" in line for line in survey.warnings) == (len(classes) > 2)
    assert any("predicts a number" in line for line in survey.notes) == (not classes)
    if not classes:
        assert sorted(np.concatenate([each.prepared_rows().outcome for each in sites])) == sorted(labels)


@pytest.mark.parametrize(("typos", "is_stated", "warns"), [(3, False, True), (12, False, False), (3, True, False)])
def test_a_tiny_third_class_may_be_a_typo(tmp_path, typos, is_stated, warns):
    labels = ["godo" if row < typos else ("good", "bad")[row % 2] for row in range(ROWS)]
    stated = {"classes": ["bad", "godo", "good"]} if is_stated else {}
    survey, _, _ = surveyed(tmp_path, {"x": NOISE, "label": labels}, SPREADS[0], **stated)
    assert any("if it is misspelt" in line for line in survey.warnings) == warns


def test_a_restarted_site_follows_the_model(tmp_path):
    _, preparation, _ = surveyed(tmp_path, {"x": NOISE, "label": [row // 5 for row in range(ROWS)]}, SPREADS[1])
    restarted = site(tmp_path / "site-1.csv")
    assert restarted.site.design.outcome is Outcome.CLASSES
    restarted.prepare(preparation)
    assert restarted.prepared_rows().outcome.tolist() == [row // 5 for row in range(20, 40)]


@pytest.mark.parametrize(
    ("parameters", "step", "classes"),
    [({"numeric": ["label"]}, 20, 0), ({"categorical": ["Label"]}, 5, 12), ({"positive": [3, 4]}, 5, 2)],
)
def test_the_job_can_state_the_task(tmp_path, parameters, step, classes):
    survey, preparation, _ = surveyed(
        tmp_path, {"x": NOISE, "label": [row // step for row in range(ROWS)]}, **parameters
    )
    assert len(preparation.classes) == classes
    assert not any(
        "data.parameters.numeric" in line or "predicts a" in line for line in (*survey.warnings, *survey.notes)
    )


def test_a_class_that_only_held_out_rows_have_is_a_class(tmp_path):
    test = written(tmp_path / "test.csv", {"x": [1.5, 2.5], "label": ["a", "c"]})
    _, preparation, _ = surveyed(tmp_path, {"x": NOISE, "label": ["a", "b"] * 30}, testPath=str(test))
    assert preparation.classes == ("a", "b", "c")


def test_a_column_that_only_a_small_site_takes_for_identifiers_gets_a_warning(tmp_path):
    columns = {
        "x": NOISE,
        "town": [f"t{'abcdefghijkl'[row % 12]}" for row in range(ROWS)],
        "label": [0, 0, 1, 1, 1] * 12,
    }
    survey, _, _ = surveyed(tmp_path, columns, [range(12), range(12, ROWS)])
    assert any("'town' is left out" in line and "categorical" in line for line in survey.warnings)


@pytest.mark.parametrize(
    ("parameters", "message"),
    [({"classWeights": "Balanced"}, "weights all rows alike"), ({"numeric": ["label"], "classes": 2}, "has classes")],
)
def test_settings_that_trees_cannot_honour_are_refused(tmp_path, parameters, message):
    with pytest.raises(ClientError, match=message):
        surveyed(tmp_path, {"x": NOISE, "label": [0, 1] * 30}, **parameters)
