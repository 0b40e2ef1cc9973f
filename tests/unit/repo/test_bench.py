"""Every benchmark can be started, and the documentation names no other."""

import re
import sys

import pytest

from bench.__main__ import discover, main
from bench.suite import MEASUREMENTS
from tests.support.repository import pages

NAMES = [*MEASUREMENTS, *discover()]
OPTIONAL = {"pandas", "sklearn"}


@pytest.fixture(autouse=True)
def _restore_arguments(monkeypatch):
    monkeypatch.setattr(sys, "argv", list(sys.argv))


def test_the_list_describes_each_benchmark_once(capsys):
    main(["--list"])
    listed = re.findall(r"^  (\S+) +\S", capsys.readouterr().out, re.MULTILINE)
    assert sorted(listed) == sorted(set(NAMES))


@pytest.mark.parametrize("name", NAMES)
def test_a_benchmark_prints_its_help(name, capsys):
    try:
        with pytest.raises(SystemExit, match=r"^0$"):
            main([name, "--help"])
    except ModuleNotFoundError as error:
        if error.name not in OPTIONAL:
            raise
        pytest.skip(f"needs {error.name}")
    assert capsys.readouterr().out.startswith("usage: ")


def test_the_suite_takes_its_released_flags(capsys):
    with pytest.raises(SystemExit, match=r"^0$"):
        main(["--help"])
    assert {"--only", "--quick", "--json", "--folder"} <= set(capsys.readouterr().out.split())


def test_an_unknown_name_is_refused():
    with pytest.raises(SystemExit, match=r"no benchmark 'speed'.*--list"):
        main(["speed"])


def test_the_documentation_names_only_listed_benchmarks():
    text = "\n".join(page.read_text(encoding="utf-8") for page in pages())
    commands = "\n".join(re.findall(r"-m bench\b[^`\n]*", text))
    named = set(re.findall(r"(?:-m bench|--only) ([a-z][\w-]*)", commands))
    assert named
    assert named <= set(NAMES)
    assert re.findall(r"python bench/\S+", text) == []
