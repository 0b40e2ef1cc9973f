"""The product without the code of workloads.

Without one folder, and after `make generate`, it lacks only that workload. Without the whole package, the engine runs.
"""

import os
import shutil
import sys
from functools import partial
from pathlib import Path

import pytest

from fedjob_protocol.config import CONFIG_VARIABLE, ClientConfig
from tests.support.cohorts import cohorts, study, write_table
from tests.support.repository import PACKAGES, ROOT
from tests.support.runs import Folder, fedjob, manifest, write_manifest

pytestmark = pytest.mark.cold

MODELS = {
    "trees": {
        "model": {"name": "trees"},
        "data": {"name": "table", "path": "north.csv", "parameters": {"label": "ill"}},
    },
    "finetuning": {
        "model": {"name": "text-classifier", "parameters": {"base": "owner/base"}},
        "data": {"name": "texts", "path": "north.csv", "parameters": {"text": "ward", "label": "ill"}},
    },
}
TABLES = ("--table", "north.csv", "--table", "south.csv")
DRAFTS = {
    "trees": (*TABLES, "--label", "ill", "--model", "trees"),
    "finetuning": ("--texts", "north.csv", "--label", "ill", "--base", "owner/base"),
}
LACKS_TABLES = "this installation lacks the code for tables; install fedjob with its workloads"
IMPORT_EVERYTHING = """
import importlib, pathlib, sys
for source in map(pathlib.Path, sys.argv[1:]):
    for file in sorted(source.rglob("*.py")):
        name = ".".join(file.relative_to(source).with_suffix("").parts).removesuffix(".__init__")
        try:
            assert importlib.import_module(name).__file__ == str(file)
        except ImportError as error:
            if (error.name or "").startswith("fedjob"):  # others are optional libraries, such as PyTorch
                raise
"""


class ReducedProduct:
    """A copy of the repository without one workload, and a folder with tables in which its programs run."""

    def __init__(self, folder, removed):
        self.folder = folder
        self.checkout = folder / "checkout"
        for name in (*PACKAGES, "docs", "crds", "charts", "tests/faults"):
            shutil.copytree(ROOT / name, self.checkout / name)
        for name in ("pyproject.toml", "VERSION"):
            shutil.copy(ROOT / name, self.checkout)
        shutil.rmtree(self.checkout / f"workloads/src/fedjob_workloads/_{removed}")
        self.sources = [str(self.checkout / name / "src") for name in PACKAGES]
        for site, columns in cohorts("logistic").items():
            write_table(folder / f"{site}.csv", columns)

    def python(self, *words, fails=False):
        path = os.pathsep.join(self.sources)
        done = fedjob(*words, program=sys.executable, cwd=self.folder, timeout=400, PYTHONPATH=path)
        output = done.stdout + done.stderr
        assert (done.returncode != 0) == fails, output
        assert "Traceback" not in output
        return output

    def fedjob(self, *words, fails=False):
        return self.python("-m", "fedjob", *words, fails=fails)

    def manifest_of(self, workload):
        groups = [{"name": "sites", "replicas": 2, "data": {"partition": {"scheme": "IID"}}}]
        return write_manifest(self.folder, manifest(workload, rounds=2, clientGroups=groups, **MODELS[workload]))

    def report_of(self, manifest_file):
        self.fedjob("run", manifest_file, "--dir", "run")
        self.fedjob("report", "run", "--file", "report.html")
        return (self.folder / "report.html").read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.parametrize("removed", MODELS)
def test_the_product_lacks_only_the_removed_workload(removed, tmp_path):
    product = ReducedProduct(tmp_path, removed)
    product.python(product.checkout / "docs/generate.py")

    files = [file for source in product.sources for file in Path(source).rglob("*.py")]
    assert [file for file in files if f"fedjob_workloads._{removed}".encode() in file.read_bytes()] == []
    product.python("-c", IMPORT_EVERYTHING, *product.sources)

    assert "spec.model.name" in product.fedjob("validate", product.manifest_of(removed), fails=True)
    product.fedjob("init", *DRAFTS[removed], "refused.yaml", fails=True)

    if removed == "trees":
        product.fedjob("validate", product.manifest_of("finetuning"))
        product.fedjob("init", *TABLES, "--formula", "ill ~ age", "study.yaml")
        assert "odds ratio" in product.report_of("study.yaml")
    else:
        assert "Gradient-boosted trees" in product.report_of(product.manifest_of("trees"))


SCRIPT = """
from importlib.util import find_spec

import numpy as np

from fedjob_client import script

assert find_spec("fedjob_workloads") is None
model = {"weights": np.zeros(3, np.float32)}
for epoch in script.rounds(model):
    model["weights"] += 1
    epoch.report(num_examples=10)
"""


@pytest.fixture
def engine(tmp_path):
    """Return a function that runs a command, in whose processes `fedjob_workloads` is absent."""
    startup = tmp_path / "startup"
    startup.mkdir()
    (startup / "sitecustomize.py").write_text("import sys\nsys.modules['fedjob_workloads'] = None\n", encoding="utf-8")
    (tmp_path / "work").mkdir()
    return partial(fedjob, cwd=tmp_path / "work", PYTHONPATH=str(startup))


def digests_of(run, manifest_file, folder):
    done = run("run", manifest_file, "--dir", folder)
    assert done.returncode == 0, done.stdout + done.stderr
    return Folder(folder).digests()


@pytest.mark.slow
def test_the_readmes_job_has_the_same_models_without_workloads(engine, tmp_path):
    file = ROOT / "examples/01-minimal.yaml"
    expected = digests_of(partial(fedjob, cwd=tmp_path), file, tmp_path / "whole")
    assert digests_of(engine, file, tmp_path / "engine") == expected


@pytest.mark.slow
def test_a_masked_job_runs_without_workloads(engine, tmp_path):
    assert len(set(digests_of(engine, ROOT / "examples/80-secure-sums.yaml", tmp_path / "run"))) == 11


@pytest.mark.slow
def test_a_script_runs_without_workloads(engine, tmp_path):
    (tmp_path / "work/train.py").write_text(SCRIPT, encoding="utf-8")
    groups = [{"name": "clients", "replicas": 2, "trainer": "train.py"}]
    job = manifest("script", rounds=2, model={"name": "own"}, evaluation={"modes": []}, clientGroups=groups)
    assert len(set(digests_of(engine, write_manifest(tmp_path / "work", job), tmp_path / "run"))) == 3


@pytest.mark.slow
def test_a_job_on_a_table_is_refused_without_workloads(engine, tmp_path):
    done = engine("run", write_manifest(tmp_path / "work", study(tmp_path / "work", cohorts("logistic"))))
    assert done.returncode != 0
    assert "spec.data.name" in done.stderr
    assert LACKS_TABLES in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.slow
def test_a_client_without_workloads_refuses_a_table(engine):
    data = {"name": "table", "path": "north.csv"}
    config = ClientConfig(job_uid="j", job_name="j", name="north", model={"name": "logistic"}, data=data)
    settings = {CONFIG_VARIABLE: config.model_dump_json(by_alias=True)}
    done = engine("-m", "fedjob_client", "--host", "127.0.0.1", "--port", 0, program=sys.executable, **settings)
    assert done.returncode != 0
    assert f"data table: {LACKS_TABLES}" in done.stderr
    assert "Traceback" not in done.stderr
