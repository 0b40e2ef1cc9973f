"""A plan of several models as a real job."""

import re
import subprocess

import pytest
import statsmodels.formula.api as smf
import yaml

import fedjob
from tests.support.repository import ROOT, blocks
from tests.support.runs import environment
from tests.unit.workloads.studies.trials import trial

FILES = ["north.csv", "south.csv", "west.csv"]
GUIDE = (ROOT / "docs/studies/plans.md").read_text(encoding="utf-8")

pytestmark = pytest.mark.slow


@pytest.fixture
def table(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    table = trial(rows=450, sites=3)
    for centre, file in enumerate(FILES):
        table[table.centre == centre].to_csv(file, index=False)
    return table


def estimates(report):
    return [term["estimate"] for term in report.coefficients]


@pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")
def test_masks_change_no_model_but_end_one_whose_site_they_cannot_hide(table):
    models = {
        "by grade": "pressure ~ factor(grade) + stage",
        "one site": {"formula": "pressure ~ grade + log(years) + stage", "subset": "centre == 1"},
        "nobody": {"formula": "pressure ~ grade + crp + arm", "subset": "age > 200"},
    }
    with pytest.warns(fedjob.FedjobWarning, match="model 'nobody' has no result"):
        job = fedjob.Job.from_tables(
            FILES, formula="pressure ~ grade", models=models, privacy={"secureAggregation": {}}
        )

    run = job.run()
    report = run.report()

    (totals,) = run.rounds().details[0].survey.sites
    counted = {column.key: column.counted for column in totals.summary.columns}
    assert (counted["years"], counted["pressure"]) == (0, len(table))
    assert estimates(report) == pytest.approx([*smf.ols("pressure ~ grade", table).fit().params])
    by_grade = smf.ols("pressure ~ C(grade) + stage", table).fit()
    assert estimates(report.models["by grade"]) == pytest.approx([*by_grade.params])
    assert "than secure aggregation needs" in " ".join(str(report).split())
    assert "no row of any site is in the subset" in " ".join(str(report).split())


def test_the_guides_call_and_manifest_are_the_same_study(tmp_path, monkeypatch):
    generate = blocks(ROOT / "docs/start/first-study.md", "sh")[0]
    subprocess.run(["bash", "-euc", generate], cwd=tmp_path, env=environment(), check=True)
    monkeypatch.chdir(tmp_path / "study")
    files = ["north.csv", "south.csv", "east.csv", "west.csv"]
    names = {}
    exec(re.search(r"```python\n(.*?)```", GUIDE, re.DOTALL)[1], names)
    strategy = yaml.safe_load(re.search(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)[1])["strategy"]
    job = fedjob.Job.from_tables(files, formula="Readmitted ~ Diabetes").replace(strategy=strategy)

    report = job.run().report()

    assert list(report.models) == ["with BMI", "older", "all ages", "creatinine"]
    for name, model in report.models.items():
        assert estimates(model) == estimates(names["plan"].models[name])
    with pytest.raises(fedjob.ManifestError, match="whose order a cluster loses"):
        job.replace(strategy={"parameters": {"models": {"short": "Readmitted ~ Diabetes"}}}).run()


def test_by_is_an_expression_only_if_no_column_has_that_name(table):
    table["age>65"] = table.arm
    for centre, file in enumerate(FILES):
        table[table.centre == centre].to_csv(file, index=False)

    report = fedjob.fit("pressure ~ age", FILES, by="age>65", models={"computed": {"by": "age >= 50"}})

    def sizes(model):
        return [line["count"] for line in model.baseline if line["variable"] == "(rows)" and line["group"]]

    assert sizes(report) == [*table.groupby("arm").size()]
    assert sizes(report.models["computed"]) == [*table.groupby(table.age >= 50).size()]
