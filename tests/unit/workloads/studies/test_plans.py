"""Several models run in one study, each with the result that it has alone."""

import json

import numpy as np
import pandas as pd
import pytest
from pydantic import ValidationError

from fedjob_client.errors import ColumnError, DataError
from fedjob_protocol.algorithms import AlgorithmError, DisclosureError
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._studies.plan import results
from fedjob_workloads._studies.rounds.standardisation import Standardisation
from fedjob_workloads._studies.schemas.result import all_warnings
from fedjob_workloads._tables.api.arguments import split_parameters
from tests.contract.subjects import SUBJECTS
from tests.support.cohorts import cohorts
from tests.unit.workloads.studies.papers import stored_study
from tests.unit.workloads.studies.test_inputs import AGE, clinic, compared, in_first
from tests.unit.workloads.studies.trials import effects, studied, trial
from tests.unit.workloads.tables.test_codes import MASKS

SURVIVAL = {"formula": "Surv(years, ill) ~ arm", "positive": [1], "timeGrid": 0.5, "by": "arm", "robust": True}


def figures(result, *, by="arm", with_table_one=False):
    left_out = {"models": True, "flow": {"sites"}}
    left_out["equation"] = {"inputs": {"stage": {"levels"}}}  # the spellings in the survey, which all models share
    if not with_table_one:
        left_out |= {"baseline": {"characteristics"}, "notes": True, "worded": True}
        others = {at: {"crude"} for at, term in enumerate(effects(result)) if not term.startswith(by)}
        left_out["regression"] = {"coefficients": others}
    return result.model_dump(exclude=left_out)


@pytest.mark.costly
def test_each_model_has_the_result_that_it_has_alone():
    table = trial(sites=3)
    table.loc[:39, "crp"] = np.nan
    table.loc[:19, "stage"] = "advanced"  # the first level, and only in rows that the main model leaves out
    table.loc[table.centre == 2, "years"] = 1.0
    main = {"formula": "pressure ~ arm + grade + stage + crp", "by": "arm"}
    models = {
        "more rows": {"formula": "pressure ~ stage"},
        "Grade_As_Factor": {"formula": "ill ~ factor(grade)"},
        "relabelled": {"formula": 'pressure ~ factor(grade, levels = c(1, 2, 3), labels = c("a", "b", "c"))'},
        "grade as outcome": {"formula": "grade ~ age"},
        "two sites": {"formula": "pressure ~ arm + .site", "subset": "years > 1"},
        "survival": {"formula": "Surv(years, ill) ~ arm + cluster(family)"},
        "all columns": {"formula": "pressure ~ . - family"},
    }

    plan = studied(table, **main, models=models)

    assert figures(plan, with_table_one=True) == figures(studied(table, **main), with_table_one=True)
    assert [model.name for model in plan.models] == list(models)
    for model in plan.models:
        assert figures(model.result) == figures(studied(table, **main | models[model.name])), model.name
        has_empty_site = any("no complete row" in warning for warning in model.result.warnings)
        assert model.result.flow.sites == (2 if has_empty_site else 3)
        assert not model.result.baseline.characteristics


@pytest.mark.slow
def test_each_method_has_the_result_that_it_has_alone():
    table = pd.concat(pd.DataFrame(columns).assign(centre=site) for site, columns in cohorts("cox").items())
    main = dict(SUBJECTS["Study with a plan"].parameters)
    entries = main.pop("models")

    plan = studied(table, **main, models=entries)

    for model, entry in zip(plan.models, entries, strict=True):
        own = {name: value for name, value in entry.items() if name != "name"}
        assert figures(model.result, by="smoker") == figures(studied(table, **main | own), by="smoker"), model.name


def test_table_one_describes_another_models_factor_by_its_levels():
    plan = studied(trial(), "ill ~ arm", describe="grade", models={"adjusted": "ill ~ arm + factor(grade)"})

    grade = plan.baseline.characteristics[-1]
    assert (grade.levels, sum(grade.overall.counts)) == (("1", "2", "3"), 240)


def test_a_model_that_fails_keeps_its_place_and_loses_no_other():
    models = {"nobody": {"subset": "age > 200"}, "short": "ill ~ 1", "only cases": {"subset": "ill == 1"}}

    plan = studied(trial(), "ill ~ arm", models=models)

    nobody, short, cases = plan.models
    assert "no row of any site is in the subset" in nobody.reason
    assert "ill" in cases.reason
    assert effects(short.result)
    assert effects(plan)
    assert all_warnings(plan)[0].startswith("model 'nobody' has no result")


@pytest.mark.costly
@pytest.mark.parametrize(
    ("main", "reason", "has_table_one"),
    [
        ({"formula": "pressure ~ arm + cluster(.site)"}, "one cluster", True),
        ({"formula": "pressure ~ arm + (1 | .site)"}, "at least two sites", True),
        ({"formula": "pressure ~ arm", "subset": "age > 200"}, "no row", False),
    ],
)
def test_the_main_model_may_fail_too(main, reason, has_table_one):
    plan = studied(trial(sites=1), **main, models={"other": {"formula": "pressure ~ age", "subset": None}})

    assert reason in plan.failure
    assert plan.regression is None
    assert (plan.baseline is not None) == has_table_one
    assert "age" in effects(plan.models[0].result)


def test_a_plan_without_any_result_fails():
    with pytest.raises(AlgorithmError, match="no row of any site"):
        studied(trial(), "ill ~ arm", subset="age > 200", models={"short": "ill ~ 1"})


@pytest.mark.parametrize("kind", [DisclosureError, AlgorithmError])
def test_an_error_at_one_site_ends_the_job(kind, monkeypatch):
    contribute = Standardisation.contribute

    def refusing(task, memory, frame):
        if frame.client == 1 and frame.selection.parameters.subset:
            raise kind("too few")
        return contribute(task, memory, frame)

    monkeypatch.setattr(Standardisation, "contribute", refusing)
    with pytest.raises(Exception, match="model 'old': too few"):
        studied(trial(), "ill ~ arm", models={"old": {"subset": "age > 60"}})


def test_a_missing_column_names_its_model():
    with pytest.raises(ColumnError, match=r"model 'typo': .*agee"):
        studied(trial(), "ill ~ arm", models={"typo": "ill ~ agee"})


@pytest.mark.costly
def test_large_results_lose_points_of_curves_before_they_lose_a_model(monkeypatch):
    monkeypatch.setattr(results, "MAX_RESULT_BYTES", 30_000)

    plan = studied(trial(rows=400), "Surv(years, ill) ~ arm", models={"age": "Surv(years, ill) ~ age"})

    assert len(plan.model_dump_json()) < 30_000
    assert plan.models[0].result.survival.curves


def test_the_survey_covers_a_column_in_the_rows_of_its_models():
    table = trial(rows=600)
    is_old = table.age > 70
    table.loc[table.index[is_old][:12], "years"] = 999

    models = {"old": {"formula": "pressure ~ years", "subset": "age > 70"}}

    with pytest.raises(DataError, match="'years' has a number such as"):
        studied(table, "pressure ~ arm", models=models)
    stored = stored_study(table, "pressure ~ arm", models=models, parameters={"recode": {"years": {"valid": [999]}}})

    survey = stored.records[0].survey
    counted = [column.counted for site in survey.sites for column in site.summary.columns if column.key == "years"]
    assert sum(counted) == is_old.sum()
    assert not any("missing in most rows" in line or "are filled" in line for line in survey.warnings)


@pytest.mark.costly
@MASKS
def test_the_inputs_of_further_models_are_compared(is_masked, tmp_path):
    first, *others = map(clinic, range(4))
    first |= {"glucose": first["glucose"] * 18} | in_first(20, "born", "1900-01-01")(first)
    study = Study(formula="y ~ kg", models={"high": {"subset": "glucose > 7"}, "aged": f"y ~ {AGE}"})

    findings = compared(tmp_path, [first, *others], study, is_masked=is_masked)
    warnings = "\n".join(findings.warnings)

    assert "column 'glucose' has a median far" in findings.errors[0]
    assert "the subset glucose > 7 keeps a very different share" in warnings
    assert "column 'born' has a date such as 1900-01-01" in findings.errors[1]


def test_a_model_takes_the_settings_that_fit_it():
    models = {"same": {"subset": "a == 1 | b == 1", "robust": False}, "other": {"formula": "y ~ arm", "subset": None}}
    sent = Study(**SURVIVAL, subset="age > 17", models=models).for_sites()

    _, same, other = Study(**sent).plan.values()

    assert (same.subset.text, same.robust, same.positive) == ("(age > 17) & (a == 1 | b == 1)", False, (1,))
    assert (other.subset, other.positive, other.time_grid, other.by, other.robust) == (None, (), None, "arm", True)


def test_times_go_with_the_time_and_not_with_the_event():
    models = {"event": "Surv(t, e == 1) ~ x", "time": "Surv(u, e == 2) ~ x", "none": "y ~ x"}
    plan = Study(formula="Surv(t, e == 2) ~ x", times=5, models=models).plan
    assert [model.times for model in plan.values()] == [(5,), (5,), (), ()]


def test_a_model_without_the_treatment_is_told_how_to_remove_the_effect():
    with pytest.raises(ValidationError, match='"without": "effect"'):
        Study(formula="y ~ x", effect="x", models={"a": "y ~ w"})
    study = Study(formula="y ~ x", effect="x", models={"a": {"formula": "y ~ w", "without": "effect"}})
    assert study.plan["a"].effect is None


def test_sites_get_the_same_plan_from_python_and_through_a_cluster():
    arguments = {"formula": "Surv(t, e) ~ x", "by": "x", "labels": {"x": "X"}}
    arguments["models"] = {"z_z": {"times": 4.0, "time_grid": 2.0, "by": None}, "A": "Surv(t, e) ~ x + w"}
    _, in_manifest = split_parameters(arguments)

    stored = json.loads(json.dumps(in_manifest, sort_keys=True).replace(".0", ""))

    assert list(Study(**stored).plan) == ["", "z_z", "A"]
    assert json.dumps(Study(**stored).for_sites()) == json.dumps(Study(**arguments).for_sites())


@pytest.mark.parametrize(
    ("models", "message"),
    [
        ({"a": {"subst": "x > 1"}}, "model 'a': it has no setting 'subst'"),
        ({"a": {"labels": {}}}, "labels belongs to the whole plan"),
        ({"a": {"time_grid": 1}}, "model 'a': timeGrid needs Surv"),
        ({"a": "x > 1"}, "model 'a': formula: needs one ~"),
        ({"a": None}, "it needs a formula"),
        ([{"name": "a"}, {"name": "a"}], "two models have the name 'a'"),
    ],
)
def test_a_wrong_model_is_named(models, message):
    with pytest.raises(ValidationError, match=message):
        Study(formula="y ~ x", models=models)
