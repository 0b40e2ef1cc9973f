"""A copy of the repository, its wheel and sdist, and users whose requests to the index are checked."""

import shutil
import subprocess
import sys
import threading
from contextlib import contextmanager

import pytest

from tests.install.index import Index
from tests.install.user import VERSION, User
from tests.support.repository import ROOT, files


@pytest.fixture(scope="session")
def index(tmp_path_factory):
    with Index(tmp_path_factory.mktemp("index")) as server:
        server.add("requirements/run.txt")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()
    shutil.rmtree(server.folder)


@contextmanager
def new_user(home, index):
    """Yield a user, then check that the installers used the index, but not for one of our names."""
    index.asked.clear()
    yield User(home, index.url)
    shutil.rmtree(home)
    assert index.asked
    assert [name for name in index.asked if "fedjob" in name] == []


@pytest.fixture
def user(tmp_path, index):
    with new_user(tmp_path / "home", index) as user:
        yield user


@pytest.fixture(scope="session")
def clone(tmp_path_factory):
    """Return a git repository with the files of the working tree, committed or not."""
    folder = tmp_path_factory.mktemp("clone")
    for path in files():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / path, folder / path)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@fedjob.invalid", "-c", "commit.gpgsign=false"]
    for arguments in (["init"], ["add", "."], ["commit", "--message", "copy"]):
        subprocess.run([*git, *arguments], cwd=folder, check=True, capture_output=True)
    return folder


@pytest.fixture(scope="session")
def wheel(clone, index, tmp_path_factory):
    """Run `python -m build`, which builds the sdist, and the wheel from that."""
    with new_user(tmp_path_factory.mktemp("builder"), index) as builder:
        builder.run(sys.executable, "-m", "build", cwd=clone)
    return clone / "dist" / f"fedjob-{VERSION}-py3-none-any.whl"


@pytest.fixture(scope="session")
def sdist(wheel):
    return wheel.with_name(f"fedjob-{VERSION}.tar.gz")
