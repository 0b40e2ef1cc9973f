"""A package comes from where the format of its requirement says, with the real uv and pip, and indexes on loopback."""

import json
import os
import subprocess
import sys

import pytest

from fedjob_protocol._user_code import building, indexes
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.packages.uv import Uv
from tests.support.bundled_jobs import UV, BundledJob
from tests.support.git_server import serving
from tests.support.package_index import Index
from tests.unit.protocol.user_code.test_building import CLASS, add_to_image

pytestmark = pytest.mark.costly
PROJECT = "[project]\nname = 'study'\nversion = '1'\nrequires-python = '>=3.11'\ndependencies = ['scoring', 'plots']\n"
UV_INDEX = "[[tool.uv.index]]\nname = 'ward'\nurl = 'WARD'\n"
UV_PIN = f"{PROJECT}[tool.uv.sources]\nscoring = {{index = 'ward'}}\n{UV_INDEX}explicit = true\n"
POETRY = "[tool.poetry.dependencies]\nplots = '*'\nscoring = {version = '*'%s}\n"
POETRY_SOURCE = "[[tool.poetry.source]]\nname = 'ward'\nurl = 'WARD'\npriority = '%s'\n"
POETRY_PIN = POETRY % ", source = 'ward'" + POETRY_SOURCE % "explicit"
POETRY_2_PIN = f"{PROJECT}[tool.poetry.dependencies]\nscoring = {{source = 'ward'}}\n{POETRY_SOURCE % 'explicit'}"
FAKE_TORCH = {"torch.py": "from unittest.mock import Mock\nzeros = Mock()"}


@pytest.fixture
def public(index, monkeypatch):
    """It stands for PyPI, where a stranger has published `scoring`."""
    monkeypatch.setattr(building, "PYPI", indexes.Index(index.url))
    index.publish("scoring", "77.0")
    index.publish("plots", "3.0")
    return index


@pytest.fixture
def ward():
    served = Index()
    served.publish("scoring", "1.5")
    served.publish("plots", "0.4")
    with serving(served.handler()) as served.url:
        yield served


@pytest.fixture
def job(tmp_path, public, ward):
    """Return a function that locks a text, and returns the versions."""

    def lock(text, more=None, **options):
        name = "pyproject.toml" if text.startswith("[") else "needs.txt"
        bundled = BundledJob(tmp_path, index_url=None)
        files = {name: text, **(more or {})}
        bundled.write({name: text.replace("WARD", ward.url) for name, text in files.items()})
        built = bundled.build(script="", requirements=name, **options)
        return dict(line.split()[0].split("==") for line in built.lock.splitlines())

    return lock


def output_of(*command, cwd):
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("PIP_", "UV_"))}
    variables |= {"UV_NO_CACHE": "1", "PIP_NO_CACHE_DIR": "1", "PIP_CONFIG_FILE": os.devnull}
    return subprocess.run(command, cwd=cwd, env=variables, capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(
    "text",
    [UV_PIN, PROJECT + UV_INDEX, f"{PROJECT}[tool.uv]\nindex-strategy = 'unsafe-best-match'\n{UV_INDEX}"],
    ids=["explicit", "first", "best"],
)
def test_a_project_of_uv_gets_what_uv_itself_chooses(job, public, tmp_path, text):
    locked = job(text)
    command = [UV, "pip", "compile", "pyproject.toml", "--no-header", "--no-annotate", "--python", sys.executable]
    chosen = output_of(*command, "--default-index", public.url, cwd=tmp_path / "files")
    assert locked == dict(line.split("==") for line in chosen.split())


def test_an_index_url_gives_what_pip_itself_chooses(job, public, tmp_path):
    locked = job("--index-url WARD\nscoring\nplots")
    command = ["-m", "pip", "--disable-pip-version-check", "install", "-qr", "needs.txt", "--dry-run", "--report=-"]
    report = json.loads(output_of(sys.executable, *command, "--index-url", public.url, cwd=tmp_path / "files"))
    assert locked == {item["metadata"]["name"]: item["metadata"]["version"] for item in report["install"]}
    assert public.asked == []


@pytest.mark.parametrize("text", [UV_PIN, POETRY_PIN, POETRY_2_PIN], ids=["uv", "poetry", "poetry 2"])
def test_an_explicit_index_gives_its_package_and_no_other(job, public, ward, text):
    assert job(text) == {"scoring": "1.5", "plots": "3.0"}
    assert not [path for path in public.asked if "scoring" in path]
    assert not [path for path in ward.asked if "plots" in path]


@pytest.mark.slow_except("supplemental")
@pytest.mark.parametrize(
    ("text", "more", "plots"),
    [
        pytest.param(POETRY % "" + POETRY_SOURCE % "supplemental", {}, "3.0", id="supplemental"),
        pytest.param(POETRY % "" + POETRY_SOURCE % "primary", {}, "0.4", id="primary"),
        pytest.param(PROJECT, {"uv.toml": "index-url = 'WARD'"}, "0.4", id="uv.toml"),
        pytest.param("--extra-index-url https://pypi.org/simple\n-i WARD\nplots", {}, "0.4", id="before PyPI"),
        pytest.param("--extra-index-url https://pypi.org/simple\n-i WARD\nplots>1", {}, "3.0", id="then PyPI"),
        pytest.param("--extra-index-url WARD\nplots>1", {}, "3.0", id="extra"),
    ],
)
def test_indexes_are_searched_in_their_order(job, text, more, plots):
    assert job(text, more)["plots"] == plots


@pytest.mark.slow_except("pip", "uv-explicit")
@pytest.mark.parametrize(
    "text",
    [
        pytest.param("--index-url WARD\nscoring", id="pip"),
        pytest.param(UV_PIN, id="uv-explicit"),
        pytest.param(f"{PROJECT}{UV_INDEX}default = true", id="uv-default"),
        pytest.param(f"{PROJECT}{UV_INDEX}default = true\nexplicit = true", id="uv-none"),
        pytest.param(POETRY_PIN, id="poetry-explicit"),
        pytest.param(POETRY % "" + POETRY_SOURCE % "primary", id="poetry-primary"),
    ],
)
def test_pypi_does_not_stand_in_for_an_index_that_lacks_a_package(job, public, ward, text):
    del ward.files["scoring"]
    with pytest.raises(CodeError, match=r"scoring|plots"):
        job(text)
    assert not [path for path in public.asked if "scoring" in path]


@pytest.mark.slow_except("extra-401", "uv-403")
@pytest.mark.parametrize("status", [401, 403])
@pytest.mark.parametrize(
    "text",
    [
        pytest.param("--index-url WARD\nscoring", id="pip"),
        pytest.param("--extra-index-url WARD\nscoring", id="extra"),
        pytest.param("--find-links WARD/scoring/\nscoring", id="links"),
        pytest.param(PROJECT + UV_INDEX, id="uv"),
        pytest.param(UV_PIN, id="uv-explicit"),
        pytest.param(POETRY_PIN, id="poetry"),
    ],
)
def test_a_refused_login_stops_the_preparation(job, public, ward, text, status):
    ward.refusals["/"] = status
    with pytest.raises(CodeError, match=str(status)):
        job(text)
    assert not [path for path in public.asked if path.endswith(".whl") and "scoring" in path]


def test_a_refusal_for_the_dependency_of_a_package_stops_it_too(job, ward):
    ward.publish("report", "1.0", ["scoring"])
    ward.refusals["/scoring"] = 403
    with pytest.raises(CodeError, match="answers 403 for scoring"):
        job("--extra-index-url WARD\nreport")


@pytest.mark.slow
def test_a_project_may_declare_that_403_means_absence(job, ward):
    ward.refusals["/plots"] = 403
    assert job(f"{PROJECT}{UV_INDEX}ignore-error-codes = [403]") == {"scoring": "1.5", "plots": "3.0"}


def test_pytorchs_own_index_says_403_for_what_it_lacks(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob_protocol._user_code.packages.uv.status_of", lambda _: 403)

    def check(url):
        named = indexes.Indexes(searched=[indexes.index_at(url)])
        Uv(program=UV, scratch=tmp_path, index_url="", indexes=named).check_access(["plots"])

    check("https://download.pytorch.org/whl/cu126")
    with pytest.raises(CodeError, match="403"):
        check("https://pytorch.org.example.org/whl")


@pytest.mark.slow_except("True")
@pytest.mark.parametrize("has_namesake", [True, False])
def test_a_tie_holds_for_a_package_that_the_image_has_or_that_only_another_needs(
    job, public, tmp_path, monkeypatch, has_namesake
):
    if not has_namesake:
        public.files.clear()
    add_to_image(tmp_path, monkeypatch, "scoring", "9.0")
    public.publish("plots", "4.0", ["scoring"])
    assert job(UV_PIN.replace("'scoring', ", "")) == {"scoring": "1.5", "plots": "4.0"}


def test_an_administrators_index_is_the_only_one_also_for_a_tie(job, public, ward):
    with pytest.raises(CodeError, match="this cluster allows only"):
        job(UV_PIN, index_url=public.url)
    assert ward.asked == []


@pytest.fixture
def cuda_13(tmp_path, monkeypatch, public):
    """An image with a wheel of PyPI, whose metadata do not name its build."""
    add_to_image(tmp_path, monkeypatch, "torch", "2.9.0")
    (tmp_path / "image/torch").mkdir()
    (tmp_path / "image/torch/version.py").write_text("__version__ = '2.9.0+cu130'\n")
    public.publish("torch", "2.10.0")


TORCH_PIN = UV_PIN.replace("scoring", "torch").replace(", 'plots'", "")


@pytest.mark.usefixtures("cuda_13")
@pytest.mark.slow_except("extra-cu126", "extra-cu130")
@pytest.mark.parametrize(
    ("text", "build", "is_replaced"),
    [
        pytest.param("--extra-index-url WARD\ntorch>=2.1", "cu126", True, id="extra-cu126"),
        pytest.param("--extra-index-url WARD\ntorch>=2.1", "cu130", False, id="extra-cu130"),
        pytest.param("--extra-index-url WARD\ntorch>=2.1", "cpu", False, id="extra-cpu"),
        pytest.param("--index-url WARD\ntorch", "rocm6.4", True, id="rocm"),
        pytest.param(TORCH_PIN, "cu126", True, id="explicit-cu126"),
        pytest.param(TORCH_PIN, "cpu", True, id="explicit-cpu"),
        pytest.param(TORCH_PIN, "cu130", False, id="explicit-cu130"),
    ],
)
def test_an_index_for_another_cuda_replaces_the_images_pytorch_or_is_refused(job, ward, text, build, is_replaced):
    ward.publish("torch", f"2.9.0+{build}", files=FAKE_TORCH)
    assert job(text) == ({"torch": f"2.9.0+{build}"} if is_replaced else {})
    if is_replaced:
        with pytest.raises(CodeError, match=rf"index has torch 2\.9\.0\+{build}, but the image has 2\.9\.0\+cu130"):
            job(text, **CLASS)


@pytest.mark.slow
@pytest.mark.usefixtures("cuda_13")
def test_an_index_without_pytorch_leaves_the_images(job):
    assert job("--index-url WARD\ntorch\nscoring") == {"scoring": "1.5"}
