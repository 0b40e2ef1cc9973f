"""The programs of the pods that make and install a bundle, without a cluster. They need an index of packages."""

import os
import shutil
import sys
from pathlib import Path

from bench.features.inputs import LARGE_IMPORTS, SMALL_IMPORTS, repository
from bench.features.timing import Timer, run
from fedjob_protocol._user_code.packages.activation import package_variables
from fedjob_protocol._user_code.preparation import (
    RECEIPT_FILE,
    STEPS_MODULE,
    TASK_VARIABLE,
    CodeTask,
    Download,
    Receipt,
    Recipe,
)
from fedjob_protocol._user_code.settings import installed_variables
from fedjob_protocol._user_code.sources import GitSource


def bundle(timer: Timer) -> None:
    """A bundle of code and wheels from Git, and its installation in a pod."""
    with repository(is_large=timer.is_large) as git:
        _measure(timer, git)


def _measure(timer: Timer, git: GitSource) -> None:
    here = Path.cwd()
    recipe = Recipe(folder=f"{here}/fetched", git=git, scripts=("train.py",), requirements="requirements.txt")
    making = CodeTask(scratch=f"{here}/scratch", store=f"{here}/store", recipe=recipe)
    _make(making)  # gives the floor its lock, and fills the caches of the index
    receipt = Receipt.model_validate_json(Path("store", RECEIPT_FILE).read_bytes())
    Path("lock.txt").write_text(receipt.lock or "")
    uv = [str(Path(sys.executable).with_name("uv")), "pip", "install", "--no-cache", "--system-certs", "--no-deps"]
    uv += ["--python", sys.executable, "--target=floor"]

    timer.floor("git clone, uv pip install", ["git", "clone", "--depth=1", git.url, "clone"], [*uv, "-r", "lock.txt"])
    shutil.rmtree("floor")
    with timer.timing(f"make a bundle of {receipt.bytes / 1e6:.1f} MB"):
        _make(making)
    project = recipe.model_copy(update={"requirements": "pyproject.toml"})
    with timer.timing("the same from pyproject.toml, with a library from Git"):
        _make(CodeTask(scratch=making.scratch, store=f"{here}/other-store", recipe=project))

    imports = [sys.executable, "-c", LARGE_IMPORTS if timer.is_large else SMALL_IMPORTS]
    (archive,) = Path("store").glob("*.tar.gz")
    with timer.timing("tar, uv pip install, import", is_floor=True):
        run(["tar", "--extract", "--file", archive, "--directory=clone"])
        run([*uv, *Path("clone").rglob("*.whl")])
        run(imports, {"PYTHONPATH": "floor"})
    for folder in ("floor", "clone"):
        shutil.rmtree(folder)
    download = Download(digest=receipt.digest, bytes=receipt.bytes, urls=(), patience_seconds=0)
    with timer.timing("install it in a pod, import"):
        _step("install", CodeTask(scratch=making.scratch, store=making.store, download=download, target=f"{here}/pod"))
        run(imports, package_variables({**os.environ, **installed_variables(f"{here}/pod")}))


def _make(task: CodeTask) -> None:
    _step("fetch", task)
    _step("build", task)


def _step(name: str, task: CodeTask) -> None:
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])  # for uv
    run([sys.executable, "-m", STEPS_MODULE, name], {TASK_VARIABLE: task.model_dump_json(by_alias=True), "PATH": path})
