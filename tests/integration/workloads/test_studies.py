"""A formula from its draft to its end, in real processes."""

import pandas as pd
import pytest
import statsmodels.formula.api as smf

import fedjob
from tests.integration.steering import invoke
from tests.support.runs import fedjob as command
from tests.support.runs import manifest, write_manifest
from tests.unit.workloads.studies.trials import trial

SECURE = {"secure_aggregation": {}}
NAMES = ("north", "south", "east", "west")


@pytest.fixture(autouse=True)
def in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(table, names=NAMES):
    for at, part in table.groupby("centre"):
        part.drop(columns="centre").to_csv(f"{names[at]}.csv", index=False)
    return [f"{name}.csv" for name in names[: table.centre.nunique()]]


def by_hand(files, formula, spec=None, **settings):
    return manifest(
        "study",
        rounds=200,
        model={"name": "none"},
        strategy={"name": "Study", "parameters": {"formula": formula, **settings}},
        data={"name": "table"},
        clientGroups=[{"name": file.removesuffix(".csv"), "replicas": 1, "data": {"path": file}} for file in files],
        **spec or {},
    )


def estimate(run, term):
    return next(row["estimate"] for row in run.report().coefficients if row["term"] == term)


def test_init_refuses_what_the_census_would_and_writes_nothing(tmp_path):
    done = invoke("init", "--formula", "stage ~ age", *(f"--table={file}" for file in written(trial())), cwd=tmp_path)
    assert done.exit_code == 1
    assert "the outcome stage has the values early, late, middle" in done.output
    assert not (tmp_path / "job.yaml").exists()


@pytest.mark.slow
def test_masks_change_nothing_with_an_empty_site_a_tiny_one_and_rare_or_single_levels(tmp_path):
    table = trial(sites=4).assign(country="Chile", consent="y").query("centre != 2 or index < 12").copy()
    table.loc[table.centre == 0, ["age", "consent"]] = 12, "n"
    table.loc[5, "stage"] = "Unknown Primary"
    files, runs = written(table), []
    settings = {"by": "ill", "subset": "age >= 18", "describe": ["country", "consent"], "site_estimates": False}
    settings["recode"] = {"age": {"checked": True}}
    for privacy in (None, SECURE):
        with pytest.warns(fedjob.FedjobWarning) as drafted:
            job = fedjob.Job.from_tables(
                files, formula="pressure ~ ill + stage + factor(grade) + smoker + crp", privacy=privacy, **settings
            )
        with pytest.warns(fedjob.FedjobWarning) as finished:
            runs.append(job.run())
        for caught in (drafted, finished):
            assert any(str(each.message).startswith("north: no complete row") for each in caught)
        assert {each.reason for each in runs[-1].status.warnings} == {"Study"}
    assert "note: 123 of 183 rows are analysed; left out: 60 outside the subset" in job.notes
    assert runs[0].digest == runs[1].digest
    weights = [
        {update.examples for record in run.rounds().details[1:] for update in record.contributors} for run in runs
    ]
    assert (max(weights[0]) > 10, weights[1]) == (True, {0, 1})
    assert "examples of each site" not in runs[1].report().methods
    pooled = smf.ols("pressure ~ ill + stage + C(grade) + smoker + crp", table.query("age >= 18")).fit()
    assert estimate(runs[1], "ill") == pytest.approx(pooled.params["ill"], rel=1e-8)
    assert job.try_client(0)["algorithm"]["rows"] == 0

    watched = invoke("watch", str(runs[1].dir), cwd=tmp_path).stdout
    assert (watched.count("warning: north: no complete row"), watched.count("95 % CI")) == (1, 1)
    assert "/1000" not in watched + invoke("describe", str(runs[1].dir), cwd=tmp_path).stdout
    assert "model pull" not in runs[1].describe().remedy
    with pytest.raises(fedjob.UsageError, match="estimates a formula"):
        runs[1].model()


@pytest.mark.slow
def test_the_declared_columns_are_those_that_the_dot_stands_for():
    table = trial(sites=3)[["centre", "ill", "age", "arm"]]
    files = written(table.assign(remark=None, seen="2021-03-04", patient=[f"P{at:04}" for at in table.index]))
    job = fedjob.Job.from_tables(files, formula="ill ~ .", privacy=SECURE)
    assert [column.name for column in job.spec.privacy.columns] == ["age", "arm", "ill"]
    assert job.survey().details.errors == ()


@pytest.mark.slow
@pytest.mark.parametrize("is_masked", [False, True])
def test_an_error_of_the_census_fails_the_job_with_its_own_words(is_masked):
    privacy = {"secureAggregation": {}, "columns": [{"name": "visits"}, {"name": "age"}]}
    spec = {"privacy": privacy} if is_masked else {}
    with pytest.raises(fedjob.JobFailedError) as caught:
        fedjob.Job.from_dict(by_hand(written(trial(sites=3)), "visits ~ age", spec, model="logistic")).run()
    run = caught.value.run
    assert (run.status.reason, run.status.failed_attempts) == ("StrategyFailed", 0)
    assert run.status.message.startswith("the outcome visits has other numbers than 0 and 1")
    assert run.describe().remedy.startswith("Correct the formula")


@pytest.mark.slow
def test_an_error_at_a_site_names_it():
    table = trial()
    table.loc[1, "crp"] = 0
    job = fedjob.Job.from_dict(by_hand(written(table), "ill ~ log(crp)"))
    for use in (job.survey, job.run):
        with pytest.raises(fedjob.FedjobError, match=r"south( \(client 1\))?: log\(crp\) is infinite"):
            use()


@pytest.mark.slow
def test_init_refuses_secure_sums_of_two_sites_with_rows(tmp_path):
    table = trial(sites=3)
    tables = (f"--table={file}" for file in written(table.assign(ward=table.centre)))
    secure = "--set=spec.privacy.secureAggregation={}"
    done = invoke("init", "--formula=ill ~ age", "--subset=ward > 0", secure, *tables, cwd=tmp_path)
    assert (done.exit_code, "secure aggregation needs 3 sites with complete rows" in done.output) == (1, True)


@pytest.mark.slow
def test_a_manifest_by_hand_is_checked_stopped_and_resumed(tmp_path):
    table = trial()
    file = write_manifest(tmp_path, by_hand(written(table), "ill ~ age + crp"))
    assert [invoke(command, str(file), cwd=tmp_path).exit_code for command in ("validate", "survey")] == [0, 0]

    def interrupt(_round):
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        fedjob.Job.from_yaml(file).run("run", on_round=interrupt)
    run = fedjob.Job.from_yaml(file).run("run", resume=True)
    assert estimate(run, "crp") == pytest.approx(smf.logit("ill ~ age + crp", table).fit(disp=0).params["crp"])


@pytest.mark.slow
def test_recode_joins_the_rules_of_one_site_with_those_of_all(tmp_path):
    table = trial()
    written(table.assign(age=table.age.mask(table.index < 4, 999)))
    south = pd.read_csv("south.csv")
    south.assign(crp=south.crp / 10).rename(columns={"crp": "CRP mg/dl"}).to_csv("south.csv.gz", index=False)
    rules = ("--recode=south:crp={from: CRP mg/dl, factor: 10}", "--recode=age={missing: [999]}")
    done = invoke(
        "init", "--formula=pressure ~ age + crp", "--table=north.csv", "--table=south.csv.gz", *rules, cwd=tmp_path
    )
    assert "236 of 240 rows are analysed" in done.output
    pooled = smf.ols("pressure ~ age + crp", table[4:]).fit()
    assert estimate(fedjob.Job.from_yaml("job.yaml").run(), "crp") == pytest.approx(pooled.params["crp"])


@pytest.mark.slow
def test_warnings_spell_levels_as_the_files_do(tmp_path):
    table = trial()
    table["Stage"] = table.stage.map({"early": "I", "middle": "II", "late": "III"})
    table["Tumour Grade"] = table.Stage  # collinear, so a warning names its terms
    files = written(table.drop(columns="stage"))
    file = write_manifest(tmp_path, by_hand(files, "pressure ~ Stage + factor(`Tumour Grade`)"))
    for words in (("run", file), ("describe", "runs/study"), ("watch", "runs/study")):
        printed = command(*words, cwd=tmp_path).stdout
        assert "=III" in printed
        assert "=ii" not in printed
