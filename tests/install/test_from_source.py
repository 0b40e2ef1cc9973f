"""Each way to install from source. The fixture `user` checks that none asks the index for one of our names."""

import shutil
import subprocess
import sys

import pytest

from tests.support.repository import DISTRIBUTIONS, PACKAGES, ROOT

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
ALL_FOLDERS = [f"./{folder}" for folder in DISTRIBUTIONS]
RELEASE = "f4e04d09"


@pytest.fixture
def uv():
    return shutil.which("uv") or pytest.skip("uv is not installed")


@pytest.fixture(scope="module")
def released(tmp_path_factory):
    """Return the sources of the release whose distributions require each other by name."""
    folder = tmp_path_factory.mktemp("released")
    archive = subprocess.run(["git", "archive", RELEASE], cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this clone lacks commit {RELEASE}")
    subprocess.run(["tar", "-xf", "-"], cwd=folder, input=archive.stdout, check=True)
    return folder


def test_the_root_with_extras(clone, index, user):
    index.add("requirements/dev.txt")
    user.install(".[plot,images,tensorboard,kubernetes]", cwd=clone)
    user.assert_has_programs()
    assert "FederatedJobs" in user.run("fedjob-operator", "--help")
    user.run("fedjob", "partition", clone / "examples/01-minimal.yaml", "--plot", "parts.png")
    assert (user.folder / "parts.png").read_bytes().startswith(b"\x89PNG")
    assert user.location("tensorboardX").is_relative_to(user.programs.parent)


def test_a_git_url_and_then_a_strategy_package(clone, user):
    user.install(f"git+{clone.as_uri()}")
    user.assert_has_programs()
    user.install(clone / "examples/12-own-strategy")
    user.assert_trains(clone / "examples/12-own-strategy/job.yaml")


def test_the_sdist(sdist, user):
    user.install(sdist)
    user.assert_has_programs()


@pytest.mark.parametrize("source", [".", "git+{url}"])
def test_a_uv_tool(uv, clone, user, source):
    user.run(uv, "tool", "install", source.format(url=clone.as_uri()), cwd=clone)
    user.assert_has_programs()
    user.assert_trains()


@pytest.mark.parametrize("folders", [["./cli"], ALL_FOLDERS], ids=["cli", "all"])
def test_folders(clone, user, folders):
    user.install(*folders, cwd=clone)
    user.assert_has_programs()


def test_all_folders_with_uv_which_installs_them_concurrently(uv, clone, user):
    user.run(uv, "pip", "install", *ALL_FOLDERS, cwd=clone)
    user.assert_has_programs()


@pytest.mark.parametrize("source", ["./images/client", "git+{url}#subdirectory=images/client"])
def test_the_client_alone(clone, user, source):
    user.install(source.format(url=clone.as_uri()), cwd=clone)
    assert "fedjob-client" in user.run("fedjob-client", "--help")
    assert "No module named" in user.run("python", "-c", "import fedjob_aggregator", exit_code=1)


def test_the_sdist_of_a_folder_builds_without_the_repository(clone, user):
    user.run(sys.executable, "-m", "build", "--no-isolation", "--sdist", "--outdir", ".", clone / "images/aggregator")
    user.install(*user.folder.glob("*.tar.gz"))
    assert "fedjob-aggregator" in user.run("fedjob-aggregator", "--help")


def test_an_editable_installation_uses_the_checkout(clone, user):
    user.install("--no-deps", "--editable", clone)
    for folder, package in PACKAGES.items():
        code = f"from importlib.util import find_spec; print(find_spec('{package}').origin)"
        assert user.run("python", "-c", code).startswith(str(clone / folder))


def test_the_root_replaces_a_released_installation(released, clone, user):
    user.install(*(f"./{folder}" for folder in PACKAGES if (released / folder).is_dir()), cwd=released)
    user.install(clone)  # pip would skip a git URL or a wheel while the version number is the same
    user.pip("check")
    installed = user.location("fedjob").parents[1]
    for source in (clone / folder / "src" for folder in PACKAGES):
        for file in source.rglob("*.py"):
            assert (installed / file.relative_to(source)).read_bytes() == file.read_bytes(), file
    user.assert_trains()


def test_the_index_records_a_request_for_one_of_our_names(released, index, user):
    with pytest.raises(AssertionError, match="No matching distribution found for fedjob-protocol"):
        user.install(released / "operator")
    assert "fedjob-protocol" in index.asked
    index.asked.remove("fedjob-protocol")
