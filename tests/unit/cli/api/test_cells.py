"""A class of a notebook travels as source, or is refused."""

import subprocess
import sys

import pytest
from IPython.core.interactiveshell import InteractiveShell
from traitlets.config import Config

from fedjob import UsageError
from fedjob._api.trainers import locate
from fedjob._local.code import Code


@pytest.fixture
def sent(monkeypatch, tmp_path):
    """Run cells in IPython, and return the result of ``T().f()`` in another process."""
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    monkeypatch.delenv("VIRTUAL_ENV", raising=False)
    monkeypatch.setitem(sys.modules, "__main__", sys.modules["__main__"])
    shell = InteractiveShell(config=Config(HistoryManager={"enabled": False}))

    def send(*cells):
        for cell in cells:
            shell.run_cell(cell, store_history=True).raise_error()
        _, code = locate(shell.user_ns["T"], Code(tmp_path))
        (source,) = code.modules.values()
        return subprocess.check_output([sys.executable, "-c", f"{source}\nprint(T().f())"], text=True).strip()

    return send


def returning(expression, head="class T:"):
    return f"{head}\n    def f(self):\n        return {expression}"


@pytest.mark.costly
@pytest.mark.parametrize(
    "cells",
    [
        ["import math as m\nA = 1", returning("m.floor(A)"), "A = 7.5"],
        ["def g(n):\n    return n and K + g(n - 1)", "K = 1", returning("g(7)")],
        ["import xml.dom.minidom", returning("xml.dom.minidom.Node.ELEMENT_NODE + 6")],
        ["from os import sep as s, environ", returning("environ.get(s, 7)")],
        [returning("1"), returning("2") + "\n" + returning("7")],
        [returning("self.n", "class B:"), "class T(B):\n    n = 1", "class T(B):\n    n = 7"],
        [returning("T.n", "class B:"), "%pwd\nclass T(B):\n    n = 7"],
        ["%pwd\n" + returning("7")],
        ["n = 7", returning("self.n", "class T:\n    n = n"), "n = 1"],
        ["import numpy\nN = numpy.arange(9)[7]", returning("N")],
        ["import dataclasses as d\n@d.dataclass(frozen=True)\nclass C:\n    n: int\nc = C(7)", returning("c.n")],
        [returning("self.n"), "T.n = 7"],
        ["from dataclasses import dataclass\n@dataclass\nclass C:\n    n: int = 7", returning("C().n")],
        ["from typing import NamedTuple\nclass C(NamedTuple):\n    n: int = 7", returning("C().n")],
        ["from enum import Enum\nclass C(Enum):\n    A = 7", returning("C.A.value")],
        ["from functools import cache\n@cache\ndef g():\n    return 7", returning("g()")],
        ["from pathlib import Path\nP = Path('7')\nunused = object()", returning("P.name")],
        ["if True:\n    class T:\n        @staticmethod\n        def f():\n            return 7"],
    ],
)
def test_the_client_gets_the_class_as_it_is_now(sent, cells):
    assert sent(*cells) == "7"


@pytest.mark.parametrize(
    ("cells", "text"),
    [
        (["import numpy\nX = numpy.ones(3)", returning("X")], "global X, of type ndarray"),
        (["import json\nX = json.loads('[{\"age\": 61}]')", returning("X")], "global X, of type list, which may"),
        (["X = 'age;61'.replace(';', '\\n')", returning("X")], "global X, of type str, which may"),
        (["X = list(range(5000))", returning("X")], "global X, of type list"),
        (["def make():\n    class T: pass\n    return T\nT = make()"], "inside a function"),
        (["class B: pass", returning("1", "class T(B):"), "class B: pass"], "B was defined again"),
        ([returning("1"), "T.f = lambda self: 2"], "T.f was set outside"),
        (["N = 1", "class T:\n    def f(self, n=N):\n        return n", "N = 2"], "N has changed"),
        ([returning("1"), "T = T()"], "pass its class"),
    ],
)
def test_a_class_that_would_differ_is_refused(sent, cells, text):
    with pytest.raises(UsageError, match=text):
        sent(*cells)
