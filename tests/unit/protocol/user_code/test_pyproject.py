"""Requirements in a `pyproject.toml`, and in files that include others."""

import pytest

from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.indexes import PYPI, Index
from fedjob_protocol._user_code.requirements import check_python, read_listed

STANDARD = """
[project]
name = "U.Net"
requires-python = ">=3.9,<4"
dependencies = ["monai[nibabel]>=1.3", "torch", "private", "peft"]
[project.optional-dependencies]
train = ["wandb", "u-net[plots]"]
plots = ["matplotlib", "u_net[train]"]
dev = ["ruff"]
[tool.uv.sources]
torch = [{index = "cpu", extra = "dev"}]
private = {index = "team"}
peft = {git = "https://example.org/peft", tag = "v1"}
[[tool.uv.index]]
name = "cpu"
url = "https://example.org/cpu"
explicit = true
[[tool.uv.index]]
name = "team"
url = "https://example.org/team"
explicit = true
"""
POETRY = """
[tool.poetry]
package-mode = false
[tool.poetry.dependencies]
python = "^3.9"
a = "^1.2.3"
b = "^0.2"
c = "~1.2.3"
d = "1.2"
e = "*"
f = {version = ">= 1, < 2", extras = ["x"]}
g = {version = "1.*", optional = true}
h = {version = "1", optional = true}
i = [{version = "1", python = "<3"}, {version = "2", python = ">=3"}]
j = {git = "git@example.org:team/j.git", rev = "abc1234"}
[tool.poetry.group.lint.dependencies]
ruff = "*"
[tool.poetry.extras]
more = ["g"]
[build-system]
requires = ["poetry-core"]
"""


def listed_in(folder, files, name):
    for path, text in files.items():
        (folder / path).parent.mkdir(exist_ok=True)
        (folder / path).write_text(text, encoding="utf-8")
    return read_listed(folder, name)


def test_dependencies_extras_and_sources_are_read_and_the_rest_is_named(tmp_path):
    listed = listed_in(tmp_path, {"pyproject.toml": STANDARD, "uv.lock": ""}, "pyproject.toml[train]")
    assert [*map(str, listed.required)] == ["monai[nibabel]>=1.3", "torch", "private", "wandb", "matplotlib"]
    assert [*map(str, listed.direct)] == ["git+https://example.org/peft@v1"]
    assert listed.indexes.searched == [PYPI]
    assert listed.indexes.pinned == {"private": Index("https://example.org/team")}
    assert "dev" in listed.notes[0]
    assert "uv.lock is not read" in listed.notes[1]
    check_python(listed, "pyproject.toml")


def test_the_tables_of_poetry_are_read(tmp_path):
    listed = listed_in(tmp_path, {"pyproject.toml": POETRY}, "pyproject.toml[more]")
    expected = ["a<2,>=1.2.3", "b<0.3,>=0.2", "c<1.3,>=1.2.3", "d==1.2", "e", "f[x]<2,>=1", "g==1.*", "i==2"]
    assert [*map(str, listed.required)] == expected
    assert [*map(str, listed.direct)] == ["git+ssh://git@example.org/team/j.git@abc1234"]
    assert "tool.poetry.group.lint" in listed.notes[0]


@pytest.mark.parametrize(
    ("text", "name", "words"),
    [
        (STANDARD, "pyproject.toml[gpu]", "no extra gpu; its extras are: train, plots, dev"),
        (STANDARD.replace(">=3.9,<4", "==3.8.*"), "pyproject.toml", r"3\.8.*but the image has Python"),
        ("[project", "pyproject.toml", "pyproject.toml: Expected"),
        (STANDARD.replace('name = "team"', 'name = "other"'), "pyproject.toml", "index team, which this file lacks"),
        (STANDARD.replace("//example.org/cpu", "//me:pw@example.org"), "pyproject.toml", "without a password"),
        ("[[tool.pdm.source]]\nurl = 'https://example.org'", "pyproject.toml", r"tool\.pdm\.source is not read"),
        ("project = 1", "pyproject.toml", "wrong type"),
        ("[project]\ndependencies = ['--index-url x']", "pyproject.toml", "Expected package name"),
    ],
)
def test_a_mistake_is_refused(tmp_path, text, name, words):
    with pytest.raises(CodeError, match=words):
        check_python(listed_in(tmp_path, {"pyproject.toml": text}, name), name)


def test_a_file_may_include_others_and_name_its_project(tmp_path):
    files = {
        "needs/train.txt": "-r base.txt\n-c ../limits.txt\n-e .[plots]\n-i https://pypi.org/simple\nwandb",
        "needs/base.txt": "--requirement=train.txt\nnumpy",
        "limits.txt": "numpy<2",
    }
    listed = listed_in(tmp_path, files, "needs/train.txt")
    assert [*map(str, listed.required)] == ["numpy", "wandb"]
    assert [*map(str, listed.constraints)] == ["numpy<2"]
    assert [(package.location, package.extras) for package in listed.direct] == [(".", ("plots",))]
    assert (listed.indexes.searched, listed.files) == ([PYPI], [*files])
