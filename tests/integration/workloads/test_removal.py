"""Without the folder of a workload, and after `make generate`, the product lacks only that workload."""

import os
import shutil
import sys
from pathlib import Path

import pytest

from tests.support.cohorts import cohorts, write_table
from tests.support.repository import DISTRIBUTIONS, ROOT
from tests.support.runs import fedjob, manifest, write_manifest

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
        for name in (*DISTRIBUTIONS, "docs", "crds", "charts", "tests/faults"):
            shutil.copytree(ROOT / name, self.checkout / name)
        for name in ("pyproject.toml", "VERSION"):
            shutil.copy(ROOT / name, self.checkout)
        shutil.rmtree(self.checkout / f"workloads/src/fedjob_workloads/_{removed}")
        self.sources = [str(self.checkout / name / "src") for name in DISTRIBUTIONS]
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
