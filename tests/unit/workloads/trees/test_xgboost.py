"""XGBoost loads an exported forest, and predicts the same from the table as pandas reads it."""

import json
from contextlib import suppress

import numpy as np
import pandas as pd
import pytest

from fedjob_operator._api.examples import class_names
from fedjob_workloads._tables.site.prediction import predict_rows, read_rows
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.export import _columns
from fedjob_workloads._trees.xgboost_format.model import as_xgboost
from tests.unit.workloads.trees.sites import random_forest, surveyed, written

xgboost = pytest.importorskip("xgboost")
ROWS = 90
NAMES = ["Zeta", "age (years)", "BMI", "größe", "m/s", "x10", "x2", 'say "a"', "a\\b", "Äther"]


def seeds(count):
    return [pytest.param(seed, marks=[pytest.mark.slow] * (seed > 2)) for seed in range(count)]


def numbers(rng):
    kinds = [
        lambda: rng.normal(size=ROWS).round(3),
        lambda: rng.normal(size=ROWS) * 10.0 ** rng.integers(-8, 9),
        lambda: rng.integers(-3, 40, ROWS),
        lambda: rng.random(ROWS) < 0.5,
        lambda: np.full(ROWS, 7),
        lambda: np.where(rng.random(ROWS) < 0.3, None, rng.normal(size=ROWS)),
    ]
    return {str(name): kinds[rng.integers(len(kinds))]() for name in rng.permutation(NAMES)[: rng.integers(1, 9)]}


def labels(rng, task):
    values = {0: rng.normal(2e5, 1e4, ROWS), 2: rng.choice(["Ill", "Healthy"], ROWS), 3: rng.choice([2, 5, 9], ROWS)}
    return {"label": values[task]}


class Case:
    def __init__(self, folder, columns, rng, rounds=3, **parameters):
        parts = [range(at, ROWS, 2) for at in range(2)]
        survey, self.preparation, (trainer, _) = surveyed(folder, columns, parts, **parameters)
        self.forest, self.file = random_forest(trainer, rng, rounds), folder / "model.json"
        content, self.notes = as_xgboost(
            self.forest, self.preparation, _columns(survey.sites), class_names(survey.sites)
        )
        self.file.write_bytes(content)
        self.booster = xgboost.Booster({"nthread": 1}, model_file=self.file)
        table = written(folder / "all.csv", columns)
        self.frame = pd.read_csv(table).drop(columns="label")
        rows = read_rows(None, {"all.csv": table.read_bytes()}, {}, self.preparation)
        found = predict_rows(trainer, self.forest.tensors(), rows)
        self.outputs = np.array(found.get("probabilities", found["outputs"]))

    def check(self, matrix):
        expected = self.outputs[:, 1] if len(self.preparation.classes) == 2 else self.outputs
        np.testing.assert_allclose(self.booster.predict(matrix), expected, rtol=1e-5, atol=1e-5)


@pytest.mark.parametrize("seed", seeds(30))
def test_a_table_of_numbers_works_as_it_is(tmp_path, seed):
    rng, task = np.random.default_rng(seed), (0, 2, 3)[seed % 3]
    columns = numbers(rng) | labels(rng, task) | {"empty": [None] * ROWS, "last": rng.normal(size=ROWS)}
    case = Case(tmp_path, columns, rng)
    case.check(matrix := xgboost.DMatrix(case.frame, nthread=1))
    assert case.booster.feature_names == [name for name in columns if name != "label"]

    estimator = xgboost.XGBClassifier(n_jobs=1) if task else xgboost.XGBRegressor(n_jobs=1)
    estimator.load_model(case.file)
    found = estimator.predict_proba(case.frame) if task else estimator.predict(case.frame)
    np.testing.assert_allclose(found, case.outputs, rtol=1e-5, atol=1e-5)

    shares = case.booster.predict(matrix, pred_contribs=True)
    np.testing.assert_allclose(shares.sum(axis=-1), case.booster.predict(matrix, output_margin=True), atol=1e-4)
    gains = {name.lower(): gain for name, gain in case.booster.get_score(importance_type="total_gain").items()}
    ours = zip(case.preparation.inputs, case.forest.importance().gain, strict=True)
    assert sorted(gains.values()) == pytest.approx(sorted(gain for _, gain in ours if gain), rel=1e-5)


@pytest.mark.parametrize("seed", seeds(12))
def test_categories_are_matched_by_their_names(tmp_path, seed):
    rng = np.random.default_rng(seed)
    categories = {
        "Ward": rng.choice(np.array(["east", "West", "roof", "ICU 2", None]), ROWS),
        "zip": rng.choice([10, 9, 200, -1], ROWS),
        "marked": rng.choice(np.array(["x", None]), ROWS),
        "town": rng.choice([f"{letter}{at}" for letter in "aB" for at in range(20)], ROWS),
    }
    columns = categories | {"dose": rng.normal(size=ROWS)} | labels(rng, (0, 2, 3)[seed % 3])
    case = Case(tmp_path, columns, rng, rounds=6, categorical=["zip", "town"])
    frame = case.frame.astype(dict.fromkeys(categories, "category"))
    case.check(xgboost.DMatrix(frame, enable_categorical=True, nthread=1))
    stored = json.loads(case.booster.attr("categories"))
    assert stored == {name: list(frame[name].cat.categories) for name in categories}

    codes = frame.assign(**{name: frame[name].cat.codes for name in categories})
    assert (codes["Ward"] == -1).any()
    case.check(xgboost.DMatrix(codes, nthread=1))

    for name in categories:
        frame[name] = frame[name].cat.reorder_categories(stored[name][::-1])
    case.check(xgboost.DMatrix(frame, enable_categorical=True, nthread=1))
    if case.preparation.classes:
        estimator = xgboost.XGBClassifier(n_jobs=1)
        estimator.load_model(case.file)
        np.testing.assert_allclose(estimator.predict_proba(frame), case.outputs, atol=1e-5)


def test_categories_beyond_ascii_work_as_codes_and_are_never_confused(tmp_path):
    rng = np.random.default_rng(0)
    case = Case(tmp_path, {"town": rng.choice(["Köln", "Bonn", "Ulm"], ROWS)} | labels(rng, 0), rng)
    frame = case.frame.astype("category")
    with suppress(xgboost.core.XGBoostError):  # 3.2 cuts such names
        case.check(xgboost.DMatrix(frame, enable_categorical=True))
    case.check(xgboost.DMatrix(frame.assign(town=frame["town"].cat.codes)))
    assert any("beyond ASCII" in note for note in case.notes)


def test_a_category_that_pandas_reads_as_a_gap_is_noted(tmp_path):
    rng = np.random.default_rng(0)
    case = Case(tmp_path, {"drug": rng.choice(["None", "A", "B", ""], ROWS)} | labels(rng, 0), rng)
    assert any("'None' is a category of drug" in note for note in case.notes)
    frame = pd.read_csv(tmp_path / "all.csv", keep_default_na=False, na_values=[""]).drop(columns="label")
    case.check(xgboost.DMatrix(frame.astype("category"), enable_categorical=True))


def test_the_notes_say_how_the_table_has_to_change(tmp_path):
    rng = np.random.default_rng(0)
    columns = {"id": range(ROWS), "dose [mg]": rng.normal(size=ROWS), "dose (mg)": rng.normal(size=ROWS)}
    columns |= {"Smoker": rng.choice(["yes", "no"], ROWS), "secret": rng.normal(size=ROWS)} | labels(rng, 2)
    case = Case(tmp_path, columns, rng, ignore=["secret"])
    assert case.notes == (
        "columns, in this order: dose (mg)_, dose (mg), Smoker",
        "the model does not take id; drop that from your table, as you do the label",
        "XGBoost forbids [, ] and < in names; rename the column 'dose [mg]' to 'dose (mg)_'",
        "if your table has words in Smoker, write 1 for yes and 0 for no",
        "classes, with codes from 0: Healthy, Ill",
    )
    frame = case.frame.rename(columns={"dose [mg]": "dose (mg)_"}).assign(Smoker=case.frame["Smoker"] == "yes")
    case.check(xgboost.DMatrix(frame[case.booster.feature_names]))


def test_a_forest_without_trees_loads(tmp_path):
    rng = np.random.default_rng(0)
    survey, preparation, (trainer,) = surveyed(tmp_path, {"x": rng.normal(size=ROWS)} | labels(rng, 2))
    content, _ = as_xgboost(Forest.of(trainer.init(0)), preparation, _columns(survey.sites), {})
    booster = xgboost.Booster(model_file=bytearray(content))
    assert booster.predict(xgboost.DMatrix(pd.DataFrame({"x": [1.0]}))).tolist() == [0.5]
