"""The code of docs/contribute/algorithms.md runs as it is printed."""

import re
import runpy
import statistics

from fedjob_client.testing import simulate
from tests.support.cohorts import cohorts, write_table
from tests.support.repository import ROOT
from tests.support.runs import Folder, fedjob

ANALYSIS, ITS_TEST, MANIFEST, TRAINING, QUERIES = re.findall(
    r"```\w+\n(.*?)```", (ROOT / "docs/contribute/algorithms.md").read_text(), re.DOTALL
)


def executed(folder, source):
    (folder / "script.py").write_text(source)
    return runpy.run_path(str(folder / "script.py"))


def test_the_analysis_gives_the_same_table_in_its_test_and_in_a_job(tmp_path, monkeypatch):
    (tmp_path / "deviation.py").write_text(ANALYSIS)
    (tmp_path / "job.yaml").write_text(MANIFEST)
    monkeypatch.syspath_prepend(tmp_path)
    names = executed(tmp_path, ITS_TEST)
    for site in ("north", "south"):
        write_table(tmp_path / f"{site}.csv", names[site])

    done = fedjob("run", "job.yaml", "--dir", "run", cwd=tmp_path)

    assert done.returncode == 0, done.stderr
    assert Folder(tmp_path / "run").rounds()[-1].results == (names["table"],)
    assert re.search(r"west\W+10\W+15\W+5", done.stdout)


def test_the_training_algorithm_learns_that_age_is_a_risk(tmp_path):
    algorithm = executed(tmp_path, TRAINING)["ByLoss"]()
    state = simulate(algorithm, cohorts(), rounds=20, model="logistic", parameters={"label": "ill"}).state
    assert state.preparation.terms[state.model["w"].argmax()].name == "age"


def test_the_queries_find_the_pooled_median(tmp_path):
    (text,) = simulate(executed(tmp_path, QUERIES)["Median"](), cohorts()).results
    assert float(text.text) == statistics.median_low(age for site in cohorts().values() for age in site["age"])
