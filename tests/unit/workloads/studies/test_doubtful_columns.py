"""A column that is no real measurement at a site, or the outcome in disguise, is refused until it is settled."""

from types import SimpleNamespace

import numpy as np
import pandas as pd
import pytest
import statsmodels.formula.api as smf

from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._lifecycle.workload import built_in_factory
from fedjob_client._training.simulation import run_rounds
from fedjob_client.trainer import ClientContext
from fedjob_protocol._statistics.interface import Inquiry, with_findings
from fedjob_protocol._statistics.known import survey_checks
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.algorithm import Study
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.cli.recode_hints import with_recode_hints
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._tables.survey.statistic import SurveyStatistic
from tests.support.disclosure.project import LocalProject
from tests.unit.client.builders import a_config
from tests.unit.workloads.studies.trials import effects, studied
from tests.unit.workloads.tables.test_codes import MASKS
from tests.unit.workloads.tables.test_statistics import result_of
from tests.unit.workloads.trees.sites import Idle

CHECKED = {"checked": True}


def clinic(seed, rows=150):
    draw = np.random.default_rng(seed)
    glucose = draw.lognormal(1.8, 0.25, rows).round(1)
    is_ill = draw.logistic(size=rows) < 0.4 * (glucose - 7)
    return pd.DataFrame(
        {
            "glucose": glucose,
            "age": draw.integers(40, 85, rows),
            "smoker": draw.choice(["never", "daily"], rows),
            "code": draw.choice(["414.1", "428.2"], rows),
            "days": draw.integers(1, 900, rows),
            "ill": is_ill * 1,
            "state": np.where(is_ill, "stroke", "well"),
        }
    )


def clinics(count=3, **last):
    """Return some tables. The last one has other columns, as with `DataFrame.assign`."""
    return [*map(clinic, range(count - 1)), clinic(count - 1).assign(**last)]


def checked_job(folder, tables, formula=None, *, is_masked=False, rules=None, last=None, columns=None, **settings):
    """Run the whole data check, and then a study. ``rules`` recode all tables, and ``last`` only the last one."""
    study = formula and Study(formula=formula, **settings)
    model = "none" if study else settings.pop("model", "logistic")
    pooled = pd.concat(tables)
    read = {key for each in study.selections().values() for key in each.read} if study else set(pooled)
    declared = {name: None if cells.dtype.kind in "if" else sorted(set(cells)) for name, cells in pooled.items()}
    declared = [{"name": name, "categories": each} for name, each in (declared | (columns or {})).items()]
    declared = [column for column in declared if column["name"].lower() in read]
    privacy = {"secureAggregation": {}, "columns": declared} if is_masked else None
    algorithm = Idle() if model == "trees" else study
    trainers = {}
    for at, table in enumerate(tables):
        table.to_csv(folder / f"{at}.csv", index=False)
        recode = (rules or {}) | ((last or {}) if table is tables[-1] else {})
        parameters = {"recode": recode} | ({} if study else {"label": "ill", "positive": [1], **settings})
        data = {"name": "table", "path": str(folder / f"{at}.csv"), "parameters": parameters}
        config = a_config(model={"name": model}, data=data, privacy=privacy).model_copy(update={"index": at})
        context = ClientContext(index=at, name=f"s{at}", group="all", seed=0, model=config.model, data=config.data)
        trainers[f"s{at}"] = TableTrainer(config, context, built_in_factory(config), OWN_CLIENT, algorithm)
    survey, preparation = _masked_survey(trainers, model, study) if is_masked else survey_here(trainers)
    job = SimpleNamespace(errors=survey.errors, warnings=survey.warnings, estimates=None)
    if study and not survey.errors:
        for trainer in trainers.values():
            trainer.prepare(preparation)
        (result,) = run_rounds(study, list(trainers.values()), preparation, rounds=100).results
        job.estimates = [effect.estimate for effect in effects(result).values()]
    return job


def _masked_survey(trainers, model, study):
    sites = [
        SimpleNamespace(
            summary=each.summary,
            summary_sums=each.figures,
            describe=each.describe,
            blinded_columns=each.site.blinded_columns.copy,
            has_noise=False,
            tell_owner=print,
        )
        for each in trainers.values()
    ]
    survey, preparation = result_of(SurveyStatistic(model=model), Inquiry(question=Question(), is_masked=True), sites)
    parameters = study.model_dump(by_alias=True, exclude_defaults=True) if study else {}
    checks = survey_checks(model, "Study" if study else "FedAvg", parameters, {})
    for check in checks:
        if not survey.errors and (question := check.question_after(survey, preparation)):
            findings = result_of(check, Inquiry(question=question, is_masked=True), sites)
            survey = with_findings(survey, check.purpose, findings)
            checks += check.further_checks(findings)
    return survey, preparation


def assert_refused(job, *words, is_masked):
    (error,) = job.errors
    assert all(word in error for word in (*words, "checked: true")), error
    assert ("s2" in error) != is_masked, error


def assert_pooled(job, tables, formula):
    assert job.errors == ()
    np.testing.assert_allclose(job.estimates, smf.logit(formula, pd.concat(tables)).fit(disp=False).params, rtol=1e-6)


@pytest.mark.costly
@MASKS
class TestUnits:
    @pytest.mark.parametrize(
        ("formula", "subset"), [("ill ~ glucose", None), ("ill ~ log(glucose)", None), ("ill ~ age", "glucose > 5.55")]
    )
    def test_another_unit_needs_its_factor(self, tmp_path, is_masked, formula, subset):
        tables = clinics(glucose=lambda table: table.glucose * 18)
        job = checked_job(tmp_path, tables, formula, subset=subset, is_masked=is_masked)
        assert_refused(job, "'glucose'", "factor", is_masked=is_masked)

        last = {"glucose": {"factor": 1 / 18}}
        job = checked_job(tmp_path, tables, formula, subset=subset, is_masked=is_masked, last=last)
        assert_pooled(job, [table.query(subset or "age > 0") for table in clinics()], formula.replace("log", "np.log"))

    def test_a_wrong_factor_settles_nothing(self, tmp_path, is_masked):
        tables = clinics(glucose=lambda table: table.glucose * 18)
        job = checked_job(tmp_path, tables, "ill ~ glucose", is_masked=is_masked, last={"glucose": {"factor": 18}})
        assert_refused(job, "'glucose'", is_masked=is_masked)

    @pytest.mark.parametrize(("formula", "subset"), [("ill ~ age", None), ("ill ~ log(age)", "age > 3")])
    def test_a_hospital_for_children_is_declared(self, tmp_path, is_masked, formula, subset):
        tables = clinics(6, age=lambda table: table.age // 3 - 12)
        assert checked_job(tmp_path, tables, formula, subset=subset, is_masked=is_masked).errors
        job = checked_job(tmp_path, tables, formula, subset=subset, is_masked=is_masked, last={"age": CHECKED})
        assert_pooled(job, [table.query(subset or "age > 0") for table in tables], formula.replace("log", "np.log"))

    def test_one_sites_declaration_hides_no_mistake_of_another(self, tmp_path, is_masked):
        tables = clinics(4, age=lambda table: table.age // 3 - 12)
        tables[0]["age"] *= 12
        (error,) = checked_job(tmp_path, tables, "ill ~ age", is_masked=is_masked, last={"age": CHECKED}).errors
        assert error.startswith("at least one site: column 'age'" if is_masked else "s0: column 'age'")

    def test_a_declaration_hides_no_code(self, tmp_path, is_masked):
        tables = clinics(age=lambda table: table.age.where(table.index > 9, 999))
        (error,) = checked_job(tmp_path, tables, "ill ~ age", is_masked=is_masked, rules={"age": CHECKED}).errors
        assert "a number such as 9, 999" in error

    @pytest.mark.parametrize("model", ["logistic", "trees"])
    def test_a_prediction_is_refused_alike(self, tmp_path, is_masked, model):
        tables = [table[["glucose", "ill"]] for table in clinics(glucose=lambda table: table.glucose * 18)]
        assert_refused(checked_job(tmp_path, tables, model=model, is_masked=is_masked), "factor", is_masked=is_masked)
        last = {"glucose": {"factor": 1 / 18}}
        assert checked_job(tmp_path, tables, model=model, is_masked=is_masked, last=last).errors == ()


@pytest.mark.costly
@MASKS
class TestUnrecordedColumns:
    def test_a_constant_that_stands_for_gaps_is_listed_as_missing(self, tmp_path, is_masked):
        tables = clinics(4, glucose=0)
        (error,) = checked_job(tmp_path, tables, "ill ~ glucose", is_masked=is_masked).errors
        assert "column 'glucose' is constant there" in error
        assert "under missing" in error
        job = checked_job(tmp_path, tables, "ill ~ glucose", is_masked=is_masked, last={"glucose": {"missing": [0]}})
        assert_pooled(job, tables[:-1], "ill ~ glucose")

    def test_a_true_constant_is_declared(self, tmp_path, is_masked):
        tables = clinics(smoker="never")
        job = checked_job(tmp_path, tables, "ill ~ smoker", is_masked=is_masked)
        assert_refused(job, "'smoker' is constant", is_masked=is_masked)
        job = checked_job(tmp_path, tables, "ill ~ smoker", is_masked=is_masked, last={"smoker": CHECKED})
        assert_pooled(job, tables, "ill ~ smoker")

    def test_a_site_without_events_is_declared(self, tmp_path, is_masked):
        tables = clinics(days=lambda table: table.days.clip(upper=600))
        job = checked_job(tmp_path, tables, "I(days > 600) ~ age", is_masked=is_masked)
        assert_refused(job, "hardly any row has the event", is_masked=is_masked)
        job = checked_job(tmp_path, tables, "I(days > 600) ~ age", is_masked=is_masked, last={"days": CHECKED})
        assert_pooled(job, tables, "I(1 * (days > 600)) ~ age")


@pytest.mark.costly
@MASKS
class TestWordsForTheEvent:
    @pytest.mark.parametrize("rows", [25, 150])
    @pytest.mark.parametrize(
        ("formula", "positive"), [("state ~ glucose", ["stroke"]), ('I(state == "stroke") ~ glucose', [])]
    )
    def test_another_word_is_named_and_mapped(self, tmp_path, is_masked, rows, formula, positive):
        tables = clinics(state=lambda table: table.state.replace("stroke", "infarct"))
        tables[-1] = tables[-1][:rows]
        job = checked_job(tmp_path, tables, formula, positive=positive, is_masked=is_masked)
        assert_refused(job, "'state' has 'infarct'", "positive", "under values", is_masked=is_masked)

        last = {"state": {"values": {"infarct": "stroke"}}}
        job = checked_job(tmp_path, tables, formula, positive=positive, is_masked=is_masked, last=last)
        assert_pooled(job, tables, "ill ~ glucose")

    def test_half_of_the_sites_may_have_it(self, tmp_path, is_masked):
        tables = clinics(4)
        tables[2:] = [table.replace("stroke", "infarct") for table in tables[2:]]
        job = checked_job(tmp_path, tables, "state ~ glucose", positive=["stroke"], is_masked=is_masked)
        assert_refused(job, "'infarct'", is_masked=is_masked)
        job = checked_job(tmp_path, tables, "state ~ glucose", positive=["stroke", "infarct"], is_masked=is_masked)
        assert_pooled(job, tables, "ill ~ glucose")

    def test_a_word_with_another_meaning_is_declared(self, tmp_path, is_masked):
        tables = clinics(state=lambda table: table.state.replace("stroke", "migraine"), ill=0)
        last = {"state": CHECKED}
        job = checked_job(tmp_path, tables, "state ~ glucose", positive=["stroke"], is_masked=is_masked, last=last)
        assert_pooled(job, tables, "ill ~ glucose")

    def test_a_further_outcome_beside_the_event_is_no_mistake(self, tmp_path, is_masked):
        tables = clinics(state=lambda table: table.state.where((table.ill == 1) | (table.age < 70), "moved"))
        job = checked_job(tmp_path, tables, "state ~ glucose", positive=["stroke"], is_masked=is_masked)
        assert_pooled(job, tables, "ill ~ glucose")

    def test_so_is_another_word_for_a_competing_event(self, tmp_path, is_masked):
        tables = [table.assign(state=table.state.where(table.age < 75, "death")) for table in clinics()]
        tables[-1] = tables[-1].replace("death", "exitus")
        settings = {"positive": ["stroke"], "competing": ["death"], "is_masked": is_masked}
        job = checked_job(tmp_path, tables, "Surv(days, state) ~ glucose", **settings)
        assert_refused(job, "'exitus'", "add it to competing", is_masked=is_masked)

    def test_a_few_events_do_not_hide_the_word_from_a_prediction(self, tmp_path, is_masked):
        tables = [table[["glucose"]].assign(ill=table.state) for table in clinics()]
        tables[-1].loc[tables[-1].query("ill == 'stroke'").index[2:], "ill"] = "infarct"
        (error,) = checked_job(tmp_path, tables, positive=["stroke"], heldOut=0, is_masked=is_masked).errors
        assert "count as the event" in error


@pytest.mark.costly
@MASKS
class TestDecimalsOfCodes:
    def test_two_codes_do_not_become_one_level(self, tmp_path, is_masked):
        tables = clinics(code=lambda table: table.code.replace("414.1", "414.10"))
        settings = {"is_masked": is_masked, "columns": {"code": ["414.1", "428.2"]}}
        job = checked_job(tmp_path, tables, "ill ~ factor(code)", **settings)
        assert_refused(job, "'code'", "verbatim: true", is_masked=is_masked)

        job = checked_job(tmp_path, tables, "ill ~ factor(code)", last={"code": CHECKED}, **settings)
        assert_pooled(job, clinics(), "ill ~ code")
        settings["columns"] = {"code": ["'414.1'", "'414.10'", "'428.2'"]}
        job = checked_job(tmp_path, tables, "ill ~ factor(code)", rules={"code": {"verbatim": True}}, **settings)
        assert_pooled(job, tables, "ill ~ code")

    @pytest.mark.parametrize(("usual", "other"), [(["2", "2.5"], ["2.0", "2.5"]), (["0.50", "1.00"],) * 2])
    def test_the_ways_of_programs_are_no_mistake(self, tmp_path, is_masked, usual, other):
        tables = [table.assign(code=np.choose(table.age % 2, usual)) for table in clinics()]
        tables[-1]["code"] = np.choose(tables[-1].age % 2, other)
        columns = {"code": [f"{float(cell):g}" for cell in usual]}
        job = checked_job(tmp_path, tables, "ill ~ factor(code)", is_masked=is_masked, columns=columns)
        assert_pooled(job, tables, "ill ~ I(age % 2)")


@pytest.mark.costly
@MASKS
@pytest.mark.parametrize("model", ["logistic", "trees"])
@pytest.mark.parametrize(
    "stay",
    [lambda table: table.days % 30 + 30 * table.ill, lambda table: (table.days % 60).where(table.ill == 1)],
    ids=["values", "gaps"],
)
def test_a_column_that_gives_the_label_away_at_one_site_is_left_out_or_declared(tmp_path, is_masked, model, stay):
    tables = [table.assign(stay=table.days % 60) for table in clinics()]
    tables[-1] = tables[-1].assign(stay=stay)
    tables = [table[["glucose", "stay", "ill"]] for table in tables]
    settings = {"model": model, "is_masked": is_masked}
    job = checked_job(tmp_path, tables, **settings)
    assert_refused(job, "'stay' gives the label away", "ignore", is_masked=is_masked)
    assert checked_job(tmp_path, tables, last={"stay": CHECKED}, **settings).errors == ()


def test_terms_that_give_the_outcome_exactly_are_refused():
    table = pd.concat(clinic(site).assign(centre=site) for site in range(2))
    with pytest.raises(AlgorithmError, match=r"give the outcome exactly.*remove the term"):
        studied(table.assign(total=table.age + table.days), "total ~ age + days + glucose")


@pytest.mark.costly
def test_events_on_the_day_of_entry_get_a_time_or_are_left_out():
    table = pd.concat([clinic(site).assign(centre=site) for site in range(2)], ignore_index=True)
    is_sudden = (table.smoker == "daily") & (table.ill == 1) & (table.age > 60)
    table = table.assign(entry=table.age, exit=table.age + table.days.where(~is_sudden, 0))

    def reference(rows):
        exits = np.maximum(rows.exit, rows.entry + 0.5)
        # statsmodels has a row at risk at its entry, and R only afterwards.
        model = smf.phreg("exits ~ smoker", rows.assign(exits=exits), rows.ill, rows.entry + 0.25, ties="efron")
        return pytest.approx(model.fit().params[0], rel=1e-6)

    with pytest.raises(AlgorithmError, match="exit is not after entry") as refusal:
        studied(table, "Surv(entry, exit, ill) ~ smoker")
    longer, subset = "pmax(exit, entry + 0.5)", "exit > entry"
    assert longer in str(refusal.value)
    assert subset in str(refusal.value)
    counted = studied(table, f"Surv(entry, {longer}, ill) ~ smoker")
    assert effects(counted)["smoker=never"].estimate == reference(table)
    left_out = studied(table, "Surv(entry, exit, ill) ~ smoker", subset=subset)
    assert effects(left_out)["smoker=never"].estimate == reference(table[~is_sudden])


@pytest.mark.costly
class TestProjects:
    @staticmethod
    def project(folder, tables):
        table = pd.concat(each.assign(site=name) for each, name in zip(tables, "abc", strict=True))
        return LocalProject(folder, table.assign(id=range(len(table))).drop(columns="code"))

    @pytest.mark.parametrize("subset", [None, "days > 300"])
    @pytest.mark.parametrize(
        ("columns", "formula", "expected"),
        [
            ({"age": lambda table: table.age - 39}, "ill ~ age", "column 'age' has a me"),
            ({"glucose": 0}, "ill ~ glucose", "column 'glucose' is constant"),
            (
                {"state": lambda table: table.state.replace("stroke", "migraine")},
                'I(state == "stroke") ~ age',
                "column 'state' has 'migraine'",
            ),
        ],
    )
    def test_a_declaration_needs_no_new_cohort(self, tmp_path, subset, columns, formula, expected):
        tables = clinics(**columns)
        project = self.project(tmp_path, tables)
        settings = {"subset": subset} if subset else {}
        (error,) = project.ask(formula, may_fail_check=True, **settings).survey.errors
        assert error.startswith("at least one site: ")
        assert expected in error

        project.declare(*columns, checked=True)
        result = project.fit(formula, **settings).result
        job = SimpleNamespace(errors=(), estimates=[effect.estimate for effect in effects(result).values()])
        pooled = [table.query(subset or "days > 0") for table in tables]
        assert_pooled(job, pooled, formula.replace('I(state == "stroke")', 'I(1 * (state == "stroke"))'))

    def test_events_on_the_day_of_entry_are_refused(self, tmp_path):
        tables = [table.assign(exit=table.age + table.days * (table.index > 30)) for table in clinics()]
        project = self.project(tmp_path, tables)
        with pytest.raises(AlgorithmError, match="exit is not after age"):
            project.fit("Surv(age, exit, ill) ~ smoker + strata(.site)")
        counted = project.fit("Surv(age, pmax(exit, age + 0.5), ill) ~ smoker + strata(.site)")
        assert counted.result.flow.analysed == 450


def test_a_draft_shows_the_option_that_settles_each(tmp_path):
    tables = clinics(glucose=lambda table: table.glucose * 18, smoker="never", code="414.10")
    errors = checked_job(tmp_path, tables, "ill ~ glucose + smoker + factor(code)").errors
    lines = "\n".join(with_recode_hints([f"error: {error}" for error in errors], ["s0", "s1", "s2"]))
    for option in ("'s2:glucose={factor: FACTOR}'", "'s2:smoker={missing: [VALUE]}'", "'code={verbatim: true}'"):
        assert f"--recode {option}" in lines
