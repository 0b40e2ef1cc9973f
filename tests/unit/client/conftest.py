"""Shared fixtures of the client's unit tests."""

import sys

import pytest


@pytest.fixture(autouse=True, scope="module")
def _without_unrelated_test_modules(request):
    """A host hashes the globals of its trainer's whole package, which here would be every collected test module."""
    source = request.path.read_text(encoding="utf-8")
    with pytest.MonkeyPatch.context() as patch:
        for name in list(sys.modules):
            package, _, last_part = name.rpartition(".")
            is_test_module = name.startswith("tests.") and last_part.startswith("test_")
            if is_test_module and package != request.module.__package__ and last_part not in source:
                patch.delitem(sys.modules, name)
        yield
