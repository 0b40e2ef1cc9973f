"""Requirements from Git repositories, with git's own server."""

import tempfile
from pathlib import Path

import pytest

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._user_code.contents import bundle_contents
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.git import fetch
from fedjob_protocol._user_code.git_access import OWN_ACCESS
from fedjob_protocol._user_code.git_requirements import fetch_git_requirements, fetched_requirement
from fedjob_protocol._user_code.requirements import read_listed
from fedjob_protocol._user_code.sources import GitSource
from tests.support.bundled_jobs import project
from tests.support.git_server import commit_files, git, git_handler, serving

pytestmark = pytest.mark.costly


@pytest.fixture
def server(tmp_path):
    with serving(git_handler(tmp_path)) as url:
        yield url


def fetch_for(job, name="needs.txt", code_url=None, secret=None, pins=None):
    with tempfile.TemporaryDirectory() as scratch:
        fetch_git_requirements(job.files, name, code_url=code_url, secret=secret, scratch=Path(scratch), pins=pins)


@pytest.mark.parametrize("is_old", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_each_kind_of_revision_gives_its_commit(tmp_path, job, is_old):
    first = commit_files(tmp_path / "tool", {"a": "1"})
    git(tmp_path / "tool", "tag", "--annotate", "--message=release", "v1.0")
    git(tmp_path / "tool", "branch", "stable/1")
    last = commit_files(tmp_path / "tool", {"a": "2"})
    expected = {"": last, "@v1.0": first, "@stable/1": first, f"@{first}": first, f"@{first[:7]}": first}
    with serving(git_handler(tmp_path, is_old=is_old)) as url:
        job.write({"needs.txt": "\n".join(f"git+{url}/tool{revision}" for revision in expected)})
        fetch_for(job)
        direct = read_listed(job.files, "needs.txt").direct
        assert [fetched_requirement(job.files, item, is_dated=False).commit for item in direct] == [*expected.values()]
        job.write({"needs.txt": f"git+{url}/tool@absent"})
        with pytest.raises(CodeError, match="has no commit absent") as caught:
            fetch_for(job)
    assert caught.value.reason is Reason.COMMIT_NOT_FOUND


def test_the_lock_has_the_commit_and_the_build_needs_no_server(tmp_path, job):
    files = {f"python/{name}": text for name, text in project("tool", "KIND = 'git'").items()}
    commit = commit_files(tmp_path / "tool", files)
    with serving(git_handler(tmp_path)) as url:
        job.write(project("unet", needs=(f"tool @ git+{url}/tool#subdirectory=python",)))
        fetch_for(job, "pyproject.toml")
    built = job.build(script="import tool", requirements="pyproject.toml")
    assert f"built from git+{url}/tool@{commit}#subdirectory=python" in built.lock
    assert set(bundle_contents(job.bundle).files) == {"backend.py", "pyproject.toml", "src/unet.py", "train.py"}
    assert job.printed_by("import tool; print(tool.KIND)") == ["git"]


@pytest.mark.slow
def test_an_earlier_lock_keeps_its_commit(tmp_path, job, server):
    commit_files(tmp_path / "tool", project("tool", "KIND = 1"))
    job.write({"needs.txt": f"git+{server}/tool", "train.py": ""})
    fetch_for(job)
    first = job.build()
    commit_files(tmp_path / "tool", project("tool", "KIND = 2"))
    fetch_for(job, pins=first.lock)
    assert job.build(pins=first.lock) == first


def test_only_the_server_of_the_code_gets_the_secret(tmp_path, job):
    commit_files(tmp_path / "tool", {"a": "1"})
    secret = tmp_path / "secret"
    secret.mkdir()
    (secret / "password").write_text("hunter2")
    with serving(git_handler(tmp_path, "git:hunter2")) as own, serving(git_handler(tmp_path, "git:hunter2")) as other:
        job.write({"needs.txt": f"git+{own}/tool"})
        fetch_for(job, code_url=f"{own}/code", secret=secret)
        assert not [path for path in job.files.rglob("*") if path.is_file() and b"hunter2" in path.read_bytes()]
        job.write({"needs.txt": f"git+{other}/tool"})
        with pytest.raises(CodeError, match=r"only for the server of the code.*denies access"):
            fetch_for(job, code_url=f"{own}/code", secret=secret)


@pytest.mark.slow
def test_an_old_commit_that_fails_with_the_newest_releases_gets_those_of_its_day(
    tmp_path, index, job, server, monkeypatch
):
    index.publish("tracker", "1.0", files={"tracker.py": "Run = 1"})
    monkeypatch.setenv("GIT_COMMITTER_DATE", "2020-06-01T00:00:00Z")
    early = commit_files(tmp_path / "tool", project("tool", "prepare = 1"))
    monkeypatch.setenv("GIT_COMMITTER_DATE", "2021-01-01T00:00:00Z")
    files = {
        "needs.txt": f"tracker\ngit+{server}/tool",
        "train.py": "from tracker import Run\nfrom tool import prepare",
    }
    source = GitSource(url=f"{server}/code", commit=commit_files(tmp_path / "code", files))
    monkeypatch.delenv("GIT_COMMITTER_DATE")
    commit_files(tmp_path / "tool", project("tool"))
    index.today = "2022-01-01"
    index.publish("tracker", "2.0")

    fetch(source, job.files, OWN_ACCESS)
    fetch_for(job, code_url=source.url)
    built = job.build(modules=["json"])  # for scripts alone, the index would need a NumPy of that day
    assert "tracker==1.0" in built.lock
    assert early in built.lock
    assert "those of the commit's day, 2021-01-01" in built.notes[0]
