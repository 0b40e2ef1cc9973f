"""Columns that the sites code differently, or that several settings name at once."""

import numpy as np
import pytest
import statsmodels.formula.api as smf

from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._training.simulation import run_rounds
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import ClientError
from fedjob_client.trainer import ClientContext
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_protocol.config import Device
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.sections import regression, table_one
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.site.trainer import TableTrainer
from tests.unit.client.builders import a_config
from tests.unit.workloads.studies.test_regression import assert_equal, logit
from tests.unit.workloads.studies.trials import effects, studied, trial


def coded(first, second):
    table, random = trial(), np.random.default_rng(1)
    return table.assign(x=np.where(table.centre, random.choice(second, 240), random.choice(first, 240)))


def as_job(folder, table, study, *, declared=None, is_split=False, **data):
    """Run a study with the settings of a manifest that `simulate` lacks."""
    columns = [{"name": name, "categories": levels} for name, levels in (declared or {}).items()]
    privacy, trainers = {"secureAggregation": {}, "columns": columns} if declared else None, {}
    for at, part in table.groupby("centre"):
        (table if is_split else part).drop(columns="centre").to_csv(path := folder / f"{at}.csv", index=False)
        partition = {"scheme": "IID", "count": 2, "index": at, "seed": 0} if is_split else None
        own = {"name": "table", "path": str(path), "partition": partition, **data}
        config = a_config(index=at, model={"name": "none"}, data=own, privacy=privacy)
        shared = {name: getattr(config, name) for name in ("index", "name", "group", "seed", "model", "data")}
        context = ClientContext(device=Device.CPU, **shared)
        trainers[f"s{at}"] = TableTrainer(config, context, BuiltinTrainer.from_context, OWN_CLIENT, study)
    return run_rounds(study, [*trainers.values()], survey_here(trainers)[1], rounds=50).results[0]


@pytest.mark.parametrize(("no", "yes"), ["NY", "FT"])
def test_a_site_with_one_answer_does_not_turn_the_outcome(no, yes):
    table = coded([no, yes], [no])
    fit = logit("y ~ age", table.assign(y=(table.x == yes) * 1))
    assert_equal(effects(studied(table, "factor(x) ~ age"))["age"], fit, "age")


@pytest.mark.parametrize(
    ("first", "second", "names"),
    [
        ("012T", "012", {"1": "1", "t": "T"}),
        ("012N", "01", {"n": "N"}),
        ("FM", "01", {"f": "F"}),
        ("NYU", "NU", {"1": "Y"}),
        ("NYm", "NY", {"1": "Y"}),
    ],
)
def test_letters_are_answers_only_where_they_mean_yes_and_no(first, second, names):
    table = coded([*first], [*second])
    told, fit = effects(studied(table, "age ~ factor(x)")), smf.ols("age ~ x", table).fit()
    for key, name in names.items():
        assert_equal(told[f"factor(x)={key}"], fit, f"x[T.{name}]")


@pytest.mark.parametrize(
    ("first", "second", "subset", "kept"),
    [("FM", "01", "x %in% c('M', 0)", "M0"), ("FM", "01", "x %in% c('F', 1)", "F1"), ("NY", "NY", "x", "Y")],
)
def test_a_subset_keeps_the_values_that_it_names(first, second, subset, kept):
    table = coded([*first], [*second])
    assert studied(table, "age ~ 1", subset=subset, by="x").flow.analysed == table.x.isin([*kept]).sum()


@pytest.mark.parametrize("subset", ["x == 'yes'", "x %in% c('Y')", "x != 2"])
def test_answers_are_not_compared_with_other_codes(subset):
    with pytest.raises(ClientError, match="recode it"):
        studied(coded(["No", "Yes"], ["1", "2"]), "age ~ 1", subset=subset)


@pytest.mark.parametrize("by", [None, "smoker"])
def test_a_reference_makes_a_factor(by):
    result = studied(trial(), "age ~ smoker", by=by, parameters={"reference": {"smoker": "Yes"}})
    assert_equal(
        effects(result)["smoker=0"], smf.ols("age ~ I(smoker == 'No')", trial()).fit(), "I(smoker == 'No')[T.True]"
    )


def test_a_reference_does_not_reorder_an_ordinal_outcome():
    result = studied(trial(), "grade ~ arm", model="ordinal", parameters={"reference": {"grade": 2}})
    assert [*result.regression.thresholds] == ["1|2", "2|3"]


def test_a_position_among_levels_that_the_subset_removes_is_refused():
    with pytest.raises(AlgorithmError, match="name the level in quotes"):
        studied(trial(), "age ~ relevel(factor(grade), ref = 2)", subset="grade > 1")


def test_the_dot_keeps_the_numbers_of_the_outcome_and_the_gaps_of_each_column():
    table = trial()[["centre", "ill", "age", "crp", "years"]].assign(ill=lambda rows: 10 * rows.ill)
    table.loc[:9, "crp"] = None
    result = studied(table, "ill ~ . - years - crp", by="ill", model="linear")
    assert result.flow.missing == {"crp": 10}
    assert_equal(effects(result)["age"], smf.ols("ill ~ age", table.dropna()).fit(), "age")


def test_the_dot_names_groups_that_one_site_lacks():
    with pytest.raises((AlgorithmError, ClientError), match="x is empty at some site"):
        studied(coded(["a", "b"], [""])[["centre", "age", "x"]], "age ~ .", by="x")


@pytest.mark.parametrize("declared", [None, {"age": None}])
def test_a_site_may_have_no_date_of_death_if_that_is_checked(tmp_path, declared):
    table = coded(["2020-03-01", "2021-03-01", ""], [""])[["centre", "age", "x"]]
    study = Study(formula="I(!is.na(x) & x < '2021-01-01') ~ .")
    result = as_job(tmp_path, table, study, declared=declared, parameters={"recode": {"x": {"checked": True}}})
    assert result.baseline.events == (table.x == "2020-03-01").sum()


def test_declared_categories_do_not_turn_a_slope_into_a_factor(tmp_path):
    declared = {"age": None, "grade": ["1", "2", "3"]}
    assert "grade" in effects(as_job(tmp_path, trial(), Study(formula="age ~ grade", by="grade"), declared=declared))
    with pytest.raises(ClientError, match=r"write factor\(\)"):
        as_job(tmp_path, trial(), Study(formula="age ~ grade"), declared=declared)


def test_the_parts_of_one_file_keep_its_clusters_whole(tmp_path):
    table = trial()
    table.loc[:4, "family"] = None
    result, rows = as_job(tmp_path, table, Study(formula="age ~ crp + cluster(family)"), is_split=True), table.dropna()
    options = {"groups": rows.family.astype(int), "use_correction": False}
    assert_equal(effects(result)["crp"], smf.ols("age ~ crp", rows).fit(cov_type="cluster", cov_kwds=options), "crp")
    assert (result.flow.offered, result.warnings) == (240, ())


def test_rows_that_are_not_offered_are_warned_of(tmp_path):
    result = as_job(tmp_path, trial(), Study(formula="age ~ 1"), maxTrainSamples=100)
    assert result.flow.offered == 200
    assert "only a part of its file" in result.warnings[0]


@pytest.mark.parametrize(("term", "remedy"), [(".site", "list another site first"), ("factor(x)", "relevel")])
def test_a_reference_without_events_is_named(term, remedy):
    table = trial(sites=3).assign(x=lambda rows: rows.centre, ill=lambda rows: rows.ill * (rows.centre > 0))
    assert remedy in " ".join(studied(table, f"ill ~ {term}").warnings)


def test_an_extreme_value_is_named_as_a_cause_of_separation():
    table = trial(sites=1)
    table.loc[0, ["age", "ill"]] = 9_999_999, 1
    result = studied(table, "ill ~ age", parameters={"recode": {"age": {"valid": [9_999_999]}}})
    assert "check the range of age" in result.warnings[1]


def test_a_wide_study_stays_within_its_limits(monkeypatch):
    monkeypatch.setattr(regression, "MAX_REFITTED", 10)
    monkeypatch.setattr(table_one, "MAX_SUMMARIES", 6)
    result = studied(trial(), "ill ~ stage + smoker", by="arm")
    assert [test.method for test in result.regression.tests] == ["Wald"]
    assert [each.variable for each in result.baseline.characteristics] == ["ill", "stage"]
    assert all(part in " ".join(result.notes) for part in ("Wald's", "no room for smoker"))
