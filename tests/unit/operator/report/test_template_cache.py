"""The cache of compiled templates never changes a page, and never makes it fail."""

import pytest
from jinja2 import DictLoader, Environment

from fedjob_operator._report import template_cache
from fedjob_operator._report.template_cache import TemplateCache


def rendered(folder, source="{{ text }}", **settings):
    environment = Environment(loader=DictLoader({"page": source}), bytecode_cache=TemplateCache(folder), **settings)
    return environment.get_template("page").render(text="<")


def test_a_template_is_compiled_once(tmp_path, monkeypatch):
    rendered(tmp_path)
    monkeypatch.delattr(Environment, "compile")
    assert rendered(tmp_path) == "<"


def test_another_source_or_version_is_compiled_again(tmp_path, monkeypatch):
    assert rendered(tmp_path, "old") == "old"
    assert rendered(tmp_path) == "<"
    monkeypatch.setattr(template_cache, "__version__", "99.0.0")
    assert rendered(tmp_path, autoescape=True) == "&lt;"


@pytest.mark.parametrize("length", [0, 30, 200])
def test_a_truncated_file_is_ignored(tmp_path, length):
    rendered(tmp_path)
    (file,) = tmp_path.iterdir()
    file.write_bytes(file.read_bytes()[:length])
    assert rendered(tmp_path) == "<"


def test_a_missing_folder_is_ignored(tmp_path):
    assert rendered(tmp_path / "missing") == "<"
