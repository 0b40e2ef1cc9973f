"""`make test-all` remembers which suites have passed, with real git and make."""

import re
import shutil
import sys
from pathlib import Path

import pytest
import yaml

from tests import suites
from tests.support.kubectl import command
from tests.support.repository import ROOT

MAKEFILE = """
good broken editing:
\t@echo $@ >> .cache/ran; echo '{"passed": 3, "skipped": 1}' >> $$TEST_ALL_COUNTS
\t@test $@ != broken || test -e .cache/mended
\t@test $@ != editing || echo more >> source
toolless:
\t@echo $@ >> .cache/ran; echo '{"skipped": 7}' >> $$TEST_ALL_COUNTS
"""
COMMIT = "git add -A && git -c user.name=t -c user.email=t@example.org -c commit.gpgsign=false commit -qm change"


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("ARGS", raising=False)
    Path("Makefile").write_text(MAKEFILE)
    command("sh", "-c", f"git init -q && mkdir .cache && echo .cache > .gitignore && touch source && {COMMIT}")


def run(*words):
    """Return the exit code, and the suites that ran."""
    Path(".cache/ran").write_text("")
    return suites.main(words), Path(".cache/ran").read_text().split()


def test_only_the_suites_that_have_not_passed_run_again(capsys):
    assert run("broken", "good") == (1, ["broken", "good"])
    assert re.search(r"broken +FAILED .*\ngood +passed +3 +0 +1 ", capsys.readouterr().out)
    Path(".cache/mended").touch()
    assert run("broken", "good") == (0, ["broken"])
    assert re.search("good +passed earlier +3", capsys.readouterr().out)
    assert run("--again", "good") == (0, ["good"])


@pytest.mark.parametrize("change", ["echo a > source", "touch new", f"touch new && {COMMIT}"], ids=range(3))
def test_a_pass_does_not_count_for_other_files(change):
    run("good")
    command("sh", "-c", change)
    assert (run("good"), run("good")) == ((0, ["good"]), (0, []))


@pytest.mark.costly
@pytest.mark.parametrize(("read", "other"), [("docs/a.md", "docs/a.png"), ("docs/a.png", "docs/a.md")])
def test_a_pass_outlasts_a_commit_and_changes_of_the_pages_and_tests_that_it_has_not_read(read, other):
    for name in (read, other, "tests/__init__.py", "tests/a/__init__.py", "tests/b/test_b.py"):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).touch()
    shutil.copy(suites.__file__, "tests")
    Path("tests/a/test_a.py").write_text(f"def test_page(): open({read!r}).close()\n")
    Path("tests/conftest.py").write_text(
        "import os\nfrom tests.suites import *\n"
        "def pytest_configure(config): config.pluginmanager.register(Recorder(os.environ[COUNTS_VARIABLE]))\n"
    )
    pytest_command = f"PYTEST_ADDOPTS= PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {sys.executable} -B -m pytest tests/a"
    Path("Makefile").write_text(f"real:\n\t@echo $@ >> .cache/ran; {pytest_command}\n")
    assert run("real") == (0, ["real"])

    command("sh", "-c", f"echo >> {other} && echo >> tests/b/test_b.py && {COMMIT}")
    assert run("real") == (0, [])
    for name in (read, "tests/a/test_a.py"):
        command("sh", "-c", f"echo >> {name}")
        assert run("real") == (0, ["real"])


def test_a_change_during_a_later_suite_ends_an_earlier_pass(capsys):
    run("good", "editing")
    assert re.search("good +FILES CHANGED", capsys.readouterr().out)


def test_a_sample_does_not_count_for_the_whole(monkeypatch):
    monkeypatch.setenv("ARGS", "--subset")
    run("good")
    monkeypatch.delenv("ARGS")
    assert run("good") == (0, ["good"])


@pytest.mark.parametrize("suite", ["toolless", "editing"])
def test_a_suite_that_skips_everything_or_whose_files_change_has_not_passed(suite):
    assert run(suite) == run(suite) == (1, [suite])


def test_the_workflow_has_a_job_for_each_suite():
    workflow = yaml.safe_load((ROOT / ".github/workflows/test-all.yaml").read_bytes())
    listed = re.search("^SUITES := (.*)", (ROOT / "Makefile").read_text(), re.MULTILINE)[1]
    assert workflow["jobs"]["test-all"]["strategy"]["matrix"]["suite"] == listed.split()
