"""One list of exports, one family of errors, and a library that does not print."""

import ast
import inspect
import pickle
import pkgutil
import re
from pathlib import Path

import pytest

import fedjob
from fedjob import _errors
from fedjob_operator._api.problems import Problem

PACKAGE = Path(fedjob.__file__).parent
ERRORS = [value for name, value in vars(_errors).items() if name.endswith("Error")]


def test_the_list_has_every_export_and_all_modules_are_private():
    imports = (node for node in ast.walk(ast.parse(inspect.getsource(fedjob))) if isinstance(node, ast.ImportFrom))
    typed = {each.name: node.module for node in imports for each in node.names if "._" in node.module}
    assert {name: getattr(fedjob, name).__module__ for name in dir(fedjob)} == typed
    assert [module.name for module in pkgutil.iter_modules(fedjob.__path__) if module.name[0] != "_"] == []


@pytest.mark.parametrize("kind", ERRORS)
def test_every_error_is_exported_has_a_remedy_and_crosses_processes(kind):
    error = kind([Problem("a", "b")]) if kind is fedjob.ManifestError else kind("a: b", traceback="Traceback")
    copied = pickle.loads(pickle.dumps(error))
    assert isinstance(copied, fedjob.FedjobError)
    assert type(copied) is getattr(fedjob, kind.__name__)
    assert (str(copied), copied.message, copied.traceback) == (str(error), "a: b", error.traceback)
    assert all((copied.reason, copied.remedy))


def test_only_the_command_line_touches_the_state_of_the_process():
    forbidden = re.compile(r"\bprint\(|sys\.(stdout|stderr|exit)|signal\.signal|chdir|basicConfig")
    found = {file.relative_to(PACKAGE).parts[0] for file in PACKAGE.rglob("*.py") if forbidden.search(file.read_text())}
    assert found == {"_cli", "_delivery"}  # the second is a program too, which nothing imports


def test_text_stays_text_in_a_notebook():
    shown = fedjob.Records([{"<b>": "<script>"}], None, ["<img>"])._repr_html_()
    assert not re.search("<b>|<script|<img", shown)
    assert "&lt;script&gt;" in shown
