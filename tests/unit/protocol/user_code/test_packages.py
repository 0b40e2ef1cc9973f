"""Locking and installing requirements, with the real uv, an index on loopback, and this Python as the image."""

import json
import os
import subprocess
import sys
from importlib import metadata
from pathlib import Path

import pytest

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code import steps
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.packages.activation import package_variables
from fedjob_protocol._user_code.packages.installer import Installer
from fedjob_protocol._user_code.packages.lock import lock_in_log
from fedjob_protocol._user_code.preparation import TASK_VARIABLE, CodeTask, Receipt
from fedjob_protocol._user_code.requirements import parse_requirements
from fedjob_protocol._user_code.sources import GitSource
from tests.support.git_server import commit_files, git_handler, serving
from tests.support.package_index import Index

UV = Path(sys.executable).with_name("uv")


@pytest.fixture
def index():
    served = Index()
    with serving(served.handler()) as served.url:
        yield served


@pytest.fixture
def pod(tmp_path_factory, index):
    """Make the installer of a new pod."""

    def installer():
        scratch = tmp_path_factory.mktemp("pod")
        return Installer(uv=UV, target=scratch / "installed", scratch=scratch, index_url=index.url)

    return installer


def required(text):
    return parse_requirements(text, "requirements.txt")


def in_python(installer, code):
    environment = {**os.environ, "FEDJOB_PACKAGES": str(installer.target)}
    environment |= package_variables(environment)
    del environment["FEDJOB_PACKAGES"]  # as in a script's process
    return subprocess.check_output([sys.executable, "-c", code], env=environment, text=True).split()


@pytest.mark.slow_except("True")
@pytest.mark.costly
@pytest.mark.parametrize("states_hashes", [True, False])
def test_a_later_pod_gets_the_locked_versions_on_top_of_the_image(index, pod, states_hashes):
    index.states_hashes = states_hashes
    hashes = [index.publish("tool", "1.0", ["helper", "numpy", "fedjob-client"]), index.publish("helper", "1.0")]
    lock = pod().lock(required("tool\nfedjob[pretrained]"))
    assert lock == f"helper==1.0 --hash=sha256:{hashes[1]}\ntool==1.0 --hash=sha256:{hashes[0]}\n"
    index.publish("helper", "2.0")
    later = pod()
    later.install(lock, required("tool"))
    code = "import helper, numpy, importlib.metadata as m; print(helper.VERSION, m.distribution('numpy').files != [])"
    assert in_python(later, code) == ["1.0", "True"]
    assert {path.name for path in later.target.glob("*.dist-info")} == {"helper-1.0.dist-info", "tool-1.0.dist-info"}


@pytest.mark.costly
def test_a_package_comes_before_the_image_but_after_the_standard_library(index, pod):
    files = {"dataclasses.py": "raise SystemExit(1)", "a.pth": "import os; os.environ['SEEN'] = 'yes'"}
    index.publish("psutil", "0.1", files=files)
    installer = pod()
    installer.lock(required("psutil==0.1"))
    code = "import dataclasses, os, psutil; print(psutil.VERSION, os.environ['SEEN'])"
    assert in_python(installer, code) == ["0.1", "yes"]


@pytest.mark.costly
def test_a_job_may_pin_old_versions_of_the_agents_libraries(index, pod):
    pins = {"urllib3": "1.26.20", "certifi": "2023.7.22", "kubernetes": "28.1.0"}
    for name, version in pins.items():
        index.publish(name, version)
    installer = pod()
    installer.lock(required("\n".join(f"{name}=={version}" for name, version in pins.items())))
    code = "import urllib3, certifi, kubernetes; print(urllib3.VERSION, certifi.VERSION, kubernetes.VERSION)"
    assert in_python(installer, code) == [*pins.values()]


@pytest.mark.costly
def test_a_file_that_has_changed_on_the_index_is_refused(index, pod):
    index.publish("tool", "1.0")
    lock = pod().lock(required("tool"))
    index.publish("tool", "1.0", files={"extra.py": ""})
    with pytest.raises(CodeError, match="Hash mismatch"):
        pod().install(lock, required("tool"))


@pytest.mark.costly
def test_the_hashes_of_the_user_hold(index, pod):
    index.publish("tool", "1.0")
    with pytest.raises(CodeError, match="Hash mismatch"):
        pod().lock(required(f"tool==1.0 --hash=sha256:{'0' * 64}"))


@pytest.mark.costly
def test_the_lock_serves_nodes_of_both_architectures(index, pod):
    platforms = ("manylinux2014_x86_64", "manylinux2014_aarch64", "win_amd64")
    hashes = [index.publish("tool", "1.0", tag=f"py3-none-{platform}") for platform in platforms]
    lock = pod().lock(required("tool"))
    assert [value in lock for value in hashes] == [True, True, False]


@pytest.fixture
def image_with_torch(tmp_path, monkeypatch):
    for name in ("torch", "torchvision"):  # an installed torchvision would ask for another torch
        info = tmp_path / f"{name}-2.9.0+cpu.dist-info"
        info.mkdir()
        (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 2.9.0+cpu\n", encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)


@pytest.mark.costly
@pytest.mark.usefixtures("image_with_torch")
@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("torch==2.1.0", r"torch==2\.1\.0 is required, but the image's torch 2\.9\.0\+cpu is never replaced"),
        ("tool", "unsatisfiable"),
        ("fedjob-client<0.2", "is never replaced"),
        ("pydantic<2", "fedjob itself needs pydantic>="),
    ],
)
def test_pytorch_and_fedjob_are_never_replaced(index, pod, line, words):
    index.publish("torch", "2.1.0")
    index.publish("pydantic", "1.0")
    index.publish("tool", "1.0", ["torch<2.2"])
    with pytest.raises(CodeError, match=words):
        pod().lock(required(line))
    assert not [path for path in index.asked if "fedjob" in path]


@pytest.mark.usefixtures("image_with_torch")
def test_requirements_that_the_image_meets_download_nothing(index, pod):
    index.publish("torch", "2.9.0")
    index.publish("numpy", "99")
    assert pod().lock(required(f"torch==2.9.0 --hash=sha256:{'0' * 64}\nnumpy")) == ""
    assert not [path for path in index.asked if path.endswith(".whl")]


@pytest.mark.costly
def test_a_lock_for_another_image_is_refused(index, pod, monkeypatch):
    index.publish("tool", "1.0", ["psutil"])
    lock = pod().lock(required("tool"))
    without_psutil = [package for package in metadata.distributions() if package.name != "psutil"]
    monkeypatch.setattr(metadata, "distributions", lambda: without_psutil)
    with pytest.raises(CodeError, match=r"does not fit this pod's image.*psutil"):
        pod().install(lock, required("tool"))


@pytest.mark.costly
def test_the_steps_of_a_pod_ignore_the_configuration_in_the_repository(tmp_path, index):
    index.publish("tool", "1.0")
    other = Index()
    other.publish("tool", "2.0")
    with serving(other.handler()) as other_url, serving(git_handler(tmp_path)) as url:
        files = {"train.py": "", "needs.txt": "tool", "uv.toml": f"index-url = '{other_url}'"}
        source = GitSource(url=f"{url}/team", commit=commit_files(tmp_path / "team", files))
        (tmp_path / "volume").mkdir()
        task = CodeTask(volume=str(tmp_path / "volume"), scratch=str(tmp_path), git=source, requirements="needs.txt")
        task = task.model_copy(update={"index_url": index.url, "scripts": ("train.py",)})
        environment = {
            **os.environ,
            "PATH": f"{UV.parent}{os.pathsep}{os.environ['PATH']}",
            TASK_VARIABLE: task.model_dump_json(by_alias=True),
            "FEDJOB_PACKAGES": str(tmp_path / "installed"),
            "FEDJOB_TERMINATION_LOG": str(tmp_path / "end"),
            "UV_INDEX": other_url,
        }
        for step in ("fetch", "fetch", "lock"):
            command = [sys.executable, "-m", steps.__name__, step]
            log = subprocess.check_output(command, env=environment, cwd=tmp_path / "team", text=True)
    end = json.loads((tmp_path / "end").read_bytes())
    assert end["reason"] == Reason.CODE_PREPARED
    assert lock_in_log(log, Receipt.of(end["message"]).lock_digest).startswith("tool==1.0 --hash")
    assert other.asked == []
