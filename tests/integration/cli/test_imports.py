"""The common commands load only what they use. Each runs in a new interpreter, on one small study.

If a test fails, ``python -X importtime -m fedjob …`` shows the chain of imports that leads to the module.
"""

import json
import subprocess
import sys
from importlib.util import find_spec

import pytest

from fedjob._manifest.reading import load_manifest, with_layout
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.roles import PodRole
from fedjob_workloads._tables.drafting import SURVEY

RECORDER = """
import atexit, pathlib, runpy, sys
atexit.register(lambda: pathlib.Path("modules.txt").write_text(" ".join(sys.modules), encoding="utf-8"))
"""
NEVER = {
    "cryptography.x509",
    "fastapi",
    "fedjob._flower.app",
    "fedjob._federation.hub",
    "fedjob_aggregator",
    "kopf",
    "kubernetes",
    "ml_dtypes",
    "numba",
    "pandas",
    "pathspec",
    "prometheus_client",
    "starlette",
    "urllib3",
    "uvicorn",
}
ENGINE = {"aiohttp", "fedjob._engine.execution", "fedjob_operator._core.decide"}
CLIENT = {"fedjob_client", "pyarrow"}
WITHOUT_RUN = NEVER | ENGINE | CLIENT | {"asyncio", "fedjob._api.job"}
BEFORE_RUN = WITHOUT_RUN | {"fedjob._cluster.client", "filelock", "jinja2", "numpy", "rich"}
AFTER_RUN = WITHOUT_RUN | {"cryptography", "yaml"}
UNWANTED = {
    "init --formula y~x --table north.csv": BEFORE_RUN,
    "validate job.yaml": BEFORE_RUN | {"cryptography", "fedjob_operator._core.state.observed"},
    "run job.yaml": NEVER | CLIENT | {"fedjob._api.job", "jinja2", "rich"},
    "report runs/study": AFTER_RUN | {"rich"},
    "describe runs/study": AFTER_RUN | {"jinja2", "rich"},
    "list": AFTER_RUN | {"fedjob._cluster.client", "jinja2"},
}
"""The modules that each command must not load, in the order in which the commands run."""


def modules_of(folder, code, *arguments, text=""):
    command = [sys.executable, "-c", RECORDER + code, *arguments]
    done = subprocess.run(command, cwd=folder, input=text, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr
    return set((folder / "modules.txt").read_text(encoding="utf-8").split())


def as_program(module):
    return f"runpy.run_module({module!r}, run_name='__main__')"


def survey_request(folder):
    job = with_layout(load_manifest(folder / "job.yaml"))
    config = client_config(job, role=PodRole.CLIENT, index=0, trainer_path=str(folder))
    return json.dumps({"clients": [config.model_dump(mode="json", by_alias=True, exclude_none=True)]})


@pytest.mark.slow
def test_a_study_loads_only_what_it_uses(tmp_path):
    rows = [f"{row % 7},{row % 7 + row % 11 / 4}" for row in range(60)]
    (tmp_path / "north.csv").write_text("\n".join(["x,y", *rows]), encoding="utf-8")
    for command, unwanted in UNWANTED.items():
        assert modules_of(tmp_path, as_program("fedjob"), *command.split()) & unwanted == set(), command

    of_survey = modules_of(tmp_path, as_program(SURVEY), text=survey_request(tmp_path))
    assert of_survey & (NEVER | {"aiohttp", "cryptography", "fedjob_operator"}) == set()

    reading = "import fedjob; fedjob.Job.from_yaml('job.yaml').validate(); fedjob.open('runs/study').report().tests"
    assert modules_of(tmp_path, reading) & (NEVER | ENGINE | CLIENT | {"jinja2", "rich"}) == set()


def test_our_unwanted_modules_exist():
    ours = {name for names in UNWANTED.values() for name in names if name.startswith("fedjob")}
    assert [name for name in ours if find_spec(name) is None] == []


@pytest.mark.slow
def test_client_and_aggregator_start_without_the_libraries_that_take_most_of_a_second(tmp_path):
    loaded = modules_of(tmp_path, "import fedjob_aggregator._app, fedjob_client._program.service")
    assert loaded & {"ml_dtypes", "numba", "pandas"} == set()
