"""Locking requirements into a bundle and installing it, with the real uv and an index on loopback."""

import io
import os
import platform
import subprocess
import sys
import tarfile
from importlib import metadata

import pytest

from fedjob_protocol._user_code import installation
from fedjob_protocol._user_code.bundle import PACKAGES_FOLDER, bundle_digest, write_bundle
from fedjob_protocol._user_code.contents import bundle_contents
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.installation import install_bundle
from tests.support.bundled_jobs import project
from tests.support.git_server import serving
from tests.support.package_index import Index

pytestmark = pytest.mark.costly
slow = pytest.mark.slow
CLASS = {"scripts": [], "modules": ["trainer"]}


def add_to_image(folder, monkeypatch, name, version, *needs):
    info = folder / "image" / f"{name}-{version}.dist-info"
    info.mkdir(parents=True)
    lines = ["Metadata-Version: 2.1", f"Name: {name}", f"Version: {version}", *(f"Requires-Dist: {x}" for x in needs)]
    (info / "METADATA").write_text("\n".join(lines), encoding="utf-8")
    (info / "top_level.txt").write_text(name, encoding="utf-8")
    monkeypatch.syspath_prepend(info.parent)


@pytest.fixture
def image_with_torch(tmp_path, monkeypatch):
    add_to_image(tmp_path, monkeypatch, "triton", "3.0")
    add_to_image(tmp_path, monkeypatch, "torch", "2.9.0+cpu", "triton")
    add_to_image(tmp_path, monkeypatch, "torchvision", "0.24.0", "torch==2.9.0")


@pytest.mark.slow_except("True")
@pytest.mark.parametrize("states_hashes", [True, False])
def test_a_pod_gets_the_indexs_own_files_on_top_of_its_image(index, job, states_hashes):
    index.states_hashes = states_hashes
    hashes = [index.publish("helper", "1.0"), index.publish("tool", "1.0", ["helper", "numpy", "fedjob-client"])]
    built = job.build("tool\nfedjob[pretrained]\nwindows-only; sys_platform == 'win32'", "import tool")
    assert [line.split()[:2] for line in built.lock.splitlines()] == [
        ["helper==1.0", f"--hash=sha256:{hashes[0]}"],
        ["tool==1.0", f"--hash=sha256:{hashes[1]}"],
    ]
    (note,) = built.notes
    assert "windows-only" in note
    assert "/fedjob/" not in index.asked
    contents = bundle_contents(job.bundle)
    assert set(contents.files) == {"needs.txt", "train.py"}
    assert [(item.name, item.version, item.sha256, item.origin) for item in contents.packages] == [
        ("helper", "1.0", hashes[0], "127.0.0.1"),
        ("tool", "1.0", hashes[1], "127.0.0.1"),
    ]
    index.files.clear()
    assert job.printed_by("import helper, numpy; print(helper.VERSION)") == ["1.0"]


@slow
def test_an_earlier_lock_gives_the_same_bundle_after_a_release(index, job):
    index.publish("tool", "1.0")
    first = job.build("tool", "")
    index.publish("tool", "2.0")
    assert job.build(pins=first.lock) == first
    assert job.build().lock.startswith("tool==2.0")


def test_a_package_comes_before_the_image_but_after_the_standard_library(index, job):
    files = {"dataclasses.py": "raise SystemExit(1)", "a.pth": "import os; os.environ['SEEN'] = 'yes'"}
    index.publish("psutil", "0.1", files=files)
    job.build("psutil==0.1", scripts=[])
    code = "import dataclasses, os, psutil; print(psutil.VERSION, os.environ['SEEN'])"
    assert job.printed_by(code) == ["0.1", "yes"]


def test_only_the_modules_that_a_script_imports_are_compiled_and_their_bytecode_stays(index, job, monkeypatch):
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")  # as in the images
    monkeypatch.delenv("PYTHONPYCACHEPREFIX", raising=False)
    index.publish("tool", "1.0", files={"used.py": "", "unused.py": ""})
    job.build("tool", "")
    job.printed_by("import used")
    compiled = {path.name.partition(".")[0] for path in (job.folder / "pod").rglob("*.pyc")}
    assert compiled & {"used", "unused"} == {"used"}


@pytest.mark.parametrize(("options", "expected"), [({}, "False"), (CLASS, "True")])
def test_only_a_job_with_classes_changes_the_packages_of_our_programs(index, job, options, expected):
    index.publish("tool", "1.0")
    job.write({"trainer.py": ""})
    job.build("tool", "", **options)
    code = """import importlib.util, os
from fedjob_protocol._user_code.packages.activation import use_packages
use_packages(os.environ)
print(importlib.util.find_spec("tool") is not None)"""
    printed = subprocess.check_output([sys.executable, "-c", code], env=os.environ | job.install(), text=True)
    assert printed.strip() == expected


@slow
def test_a_class_may_pin_old_versions_of_the_agents_libraries(index, job):
    pins = {"urllib3": "1.26.20", "certifi": "2023.7.22", "kubernetes": "28.1.0"}
    for name, version in pins.items():
        index.publish(name, version)
    job.write({"trainer.py": ""})
    job.build("\n".join(f"{name}=={version}" for name, version in pins.items()), **CLASS)
    code = "import urllib3, certifi, kubernetes; print(urllib3.VERSION, certifi.VERSION, kubernetes.VERSION)"
    assert job.printed_by(code) == [*pins.values()]


def test_the_hashes_of_the_user_hold(index, job):
    index.publish("tool", "1.0")
    with pytest.raises(CodeError, match=r"has the SHA-256 \w+, but 0+ was expected"):
        job.build(f"tool==1.0 --hash=sha256:{'0' * 64}", "")


@slow
def test_a_source_archive_is_built_once_and_gives_the_same_bundle_each_time(index, job):
    source = io.BytesIO()
    with tarfile.open(fileobj=source, mode="w:gz") as archive:
        for name, text in project("lesions", "KIND = 'built'").items():
            entry = tarfile.TarInfo(f"lesions-1.0/{name}")
            entry.size = len(text)
            archive.addfile(entry, io.BytesIO(text.encode()))
    index.files["lesions"] = {"lesions-1.0.tar.gz": source.getvalue()}
    built = job.build("lesions", "import lesions")
    assert "built from the source" in built.lock
    assert job.build() == built
    index.files.clear()
    assert job.printed_by("import lesions; print(lesions.KIND)") == ["built"]


def test_a_project_is_installed_with_its_dependencies(index, job):
    index.publish("tool", "1.0")
    job.write(project("unet", "import tool\nraise SystemExit('a module of the job has run')", needs=("tool",)))
    built = job.build(script="import unet", requirements="pyproject.toml")
    assert "built from the job's code" in built.lock
    assert job.printed_by("import tool, importlib.util as u; print(u.find_spec('unet').name)") == ["unet"]


@slow
def test_a_project_that_cannot_be_built_is_refused_only_if_a_line_names_it(index, job):
    index.publish("tool", "1.0")
    job.write(project("unet", needs=("tool",), before="raise SystemExit('no packages here')"))
    (note,) = job.build(script="import tool", requirements="pyproject.toml").notes
    assert "only the project's dependencies" in note
    with pytest.raises(CodeError, match="no packages here"):
        job.build("-e .")


@slow
def test_a_build_that_imports_an_undeclared_library_gets_the_images(index, job):
    for name in ("setuptools", "wheel", "cython"):
        index.publish(name, "1.0")
    job.write(project("masks", before="import numpy, cython"))
    assert job.build(".", "import masks").lock.startswith("masks==1.0")


@pytest.mark.usefixtures("image_with_torch")
@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("torch==2.1.0", r"torch==2\.1\.0 is required, but the image has torch 2\.9\.0\+cpu, and only .* scripts"),
        ("tool", "unsatisfiable"),
        ("fedjob-client<0.2", "is never replaced"),
        ("plugin", "unsatisfiable"),
        ("pydantic<2", "fedjob itself needs pydantic>="),
        ("numpy<2", "fedjob itself needs numpy>=2"),
    ],
)
def test_a_class_keeps_pytorch_and_the_libraries_of_fedjob(index, job, line, words):
    index.publish("torch", "2.1.0")
    index.publish("pydantic", "1.0")
    index.publish("tool", "1.0", ["torch<2.2"])
    index.publish("plugin", "1.0", ["fedjob-client>=99"])
    index.publish("fedjob-client", "99")
    with pytest.raises(CodeError, match=words):
        job.build(line, **CLASS)
    assert not [path for path in index.asked if "fedjob_client" in path]


@slow
@pytest.mark.usefixtures("image_with_torch")
def test_a_script_replaces_pytorch_only_if_it_has_to_and_then_with_its_companions(index, job):
    tensors = {"torch.py": "from unittest.mock import Mock\nzeros = Mock()"}
    index.publish("torch", "2.1.0", ["triton"], files=tensors)
    index.publish("torch", "1.13.0")
    index.publish("triton", "3.0")
    index.publish("tool", "1.0", ["torch"])
    index.publish("tool", "2.0", ["torch==2.1.0"])
    assert job.build("tool", "").lock.startswith("tool==1.0")
    built = job.build("tool>=2")
    assert [line.split()[0] for line in built.lock.splitlines()] == ["tool==2.0", "torch==2.1.0", "triton==3.0"]
    assert "PyTorch 2.1.0 replaces the image's" in built.notes[0]
    assert "torchvision" in built.notes[1]
    with pytest.raises(CodeError, match=r"fedjob itself needs torch>=2\.0"):
        job.build("torch==1.13.0")


@pytest.mark.usefixtures("image_with_torch")
def test_requirements_that_the_image_meets_download_nothing(index, job):
    index.publish("torch", "2.9.0")
    index.publish("numpy", "99")
    built = job.build(f"torch==2.9.0 --hash=sha256:{'0' * 64}\nnumpy\ntyping_extensions==4.7.1", "")
    assert built.lock == ""
    assert "for typing-extensions==4.7.1" in built.notes[0]
    assert not [path for path in index.asked if path.endswith(".whl")]


@slow
def test_a_library_of_the_image_that_a_pin_breaks_is_replaced_if_the_code_imports_it_and_else_hidden(index, job):
    index.publish("pluggy", "0.1")
    assert "pytest" in job.build("pluggy==0.1", "").notes[0]
    assert job.printed_by("import importlib.util as u; print(u.find_spec('pytest'))") == ["None"]
    script = "def train():\n    import pytest"
    with pytest.raises(CodeError, match="pytest"):
        job.build(script=script)
    index.publish("pytest", "0.2", ["pluggy"])
    job.build(script=script)
    assert job.printed_by("import pytest; print(pytest.VERSION)") == ["0.2"]


@slow
def test_a_limit_that_an_old_release_does_not_declare_is_added(index, job):
    index.publish("tracker", "1.0", files={"tracker.py": "import pkg_resources"})
    index.publish("setuptools", "80.0", files={"pkg_resources.py": ""})
    index.publish("setuptools", "82.0")
    built = job.build("tracker", "import tracker")
    assert "setuptools==80.0" in built.lock
    assert "setuptools<81 was added" in built.notes[0]


@slow
def test_a_library_that_has_lost_a_name_is_locked_at_its_lower_bound(index, job):
    index.publish("tuner", "1.0", files={"tuner.py": "device_map = {}"})
    index.publish("tuner", "2.0", files={"tuner.py": ""})
    built = job.build("tuner>=1.0", "from tuner import device_map")
    assert "tuner==1.0 was added" in built.notes[0]
    assert job.printed_by("from tuner import device_map; print(device_map)") == ["{}"]
    with pytest.raises(CodeError, match="cannot import name 'device_map'"):
        job.build("tuner", "from tuner import device_map")


def test_another_index_is_used_unless_the_administrator_has_named_one(job, monkeypatch):
    other = Index()
    other.publish("tool", "2.0")
    with serving(other.handler()) as url:
        job.write({"uv.toml": f"index-url = '{url}'"})
        monkeypatch.setenv("UV_INDEX", url)
        with pytest.raises(CodeError, match="tool was not found"):
            job.build("tool", "")
        with pytest.raises(CodeError, match="this cluster allows only"):
            job.build(f"--extra-index-url {url}\ntool")
        assert other.asked == []
        assert job.build(index_url=None).lock.startswith("tool==2.0")


def test_a_lock_for_another_image_is_refused_by_a_client_but_not_by_an_aggregator(index, job, monkeypatch):
    index.publish("tool", "1.0", ["psutil"])
    job.build("tool", "")
    without_psutil = [package for package in metadata.distributions() if package.name != "psutil"]
    monkeypatch.setattr(metadata, "distributions", lambda: without_psutil)
    with pytest.raises(CodeError, match=r"does not fit this pod's image.*psutil \(missing\)"):
        job.install()
    monkeypatch.setattr(installation, "find_spec", lambda _: None)
    assert job.printed_by("import tool; print(tool.VERSION)") == ["1.0"]


@pytest.mark.parametrize(
    ("name", "words"),
    [
        ("tool-1.0-cp39-cp39-manylinux2014_s390x.whl", f"Python {platform.python_version()} on .* cannot use"),
        ("tool-1.0-py3-none-any.whl", "cannot unpack"),
        ("setup.py", "cannot unpack"),
        ("lock.json", "cannot unpack"),
    ],
)
def test_a_file_that_is_no_wheel_for_this_machine_is_refused(tmp_path, name, words):
    bundle = tmp_path / "bundle"
    with bundle.open("wb") as file:
        write_bundle({f"{PACKAGES_FOLDER}/{name}": b"text"}, file)
    with pytest.raises(CodeError, match=words):
        install_bundle(bundle, bundle_digest(bundle), tmp_path / "pod")


def test_a_wheel_cannot_write_outside_its_folder(index, job, tmp_path):
    index.publish("tool", "1.0", files={"../../outside.py": ""})
    with job.bundle.open("wb") as file:
        write_bundle({f"{PACKAGES_FOLDER}/{name}": wheel for name, wheel in index.files["tool"].items()}, file)
    with pytest.raises(CodeError, match="outside of the target"):
        install_bundle(job.bundle, bundle_digest(job.bundle), tmp_path / "pod")
    assert not (tmp_path / "outside.py").exists()
