"""Of a commit, sites get the trainer with its imports, and others only by name."""

import pytest

from fedjob_protocol._user_code import site_files
from fedjob_protocol._user_code.errors import CodeError
from fedjob_protocol._user_code.preparation import SiteFiles

TOKEN = f"KEY = 'hf_{'a' * 30}'\n"
COMMIT = {
    "train.py": "import model\n",
    "model.py": "",
    "config/small.py": "",
    "config/small.yaml": "",
    "requirements.txt": "-r base.txt\n",
    "base.txt": "tiktoken\n",
    "README.md": "",
    "data/patients.csv": "",
    "upload.py": TOKEN,
    "tools/export.py": "",
    ".env": "",
}
ALWAYS = {"train.py", "model.py", "requirements.txt", "base.txt"}


@pytest.fixture
def keep(tmp_path):
    def kept(more=None, **job):
        for name, text in (COMMIT | (more or {})).items():
            (tmp_path / name).parent.mkdir(exist_ok=True)
            (tmp_path / name).write_text(text)
        notes = site_files.keep_site_files(tmp_path, SiteFiles(scripts=["train.py"], **job), "requirements.txt")
        return {path.relative_to(tmp_path).as_posix() for path in tmp_path.rglob("*") if path.is_file()}, notes

    return kept


def test_data_and_secrets_stay_behind_and_are_named(keep):
    files, (note,) = keep(args=["model.py", "--data", "/fedjob-data"])
    assert files == ALWAYS
    assert ".env (looks like a secret)" in note
    assert "tools/export.py, upload.py (not imported); name what they need in spec.code.include" in note
    assert "data/patients.csv (not Python)" in note


def test_files_for_people_are_named_only_in_the_log(keep, caplog):
    usual = ["LICENSE", ".gitignore", ".github/ci.yaml", "assets/loss.png", "sizing.ipynb"]
    with caplog.at_level("INFO"):
        files, notes = keep(dict.fromkeys(usual, "text"), include=["*/*.csv", "config", ".env", "upload.py", "tools"])
    assert notes == []
    for name in [*usual, "README.md"]:
        assert name not in files
        assert name in caplog.text


def test_a_pattern_includes_no_secret(keep):
    files, _ = keep(include=["**/*"])
    assert COMMIT.keys() - files == {".env", "upload.py"}


@pytest.mark.parametrize(
    ("more", "args", "problem", "name"),
    [
        ({}, ["--config=./config/small.yaml"], "args name config/small.yaml, .* add it to", "config/small.yaml"),
        ({}, ["config/small.py"], "args name config/small.py, .* add it to", "config/small.py"),
        ({"model.py": "import upload"}, [], r"needs upload.py, .*like a secret.* its exact path", "upload.py"),
        ({"base.txt": "-i https://me:hunter2@example.org\n"}, [], "base.txt", None),
    ],
)
def test_a_needed_file_that_is_left_out_is_refused_with_its_remedy(keep, more, args, problem, name):
    with pytest.raises(CodeError, match=problem):
        keep(more, args=args)
    if name:
        files, _ = keep(more, args=args, include=[name])
        assert files == ALWAYS | {name}


def test_a_project_that_is_built_keeps_its_description_but_not_its_data(keep):
    files, _ = keep({"base.txt": "-e .\n", "pyproject.toml": "[project]\nname = 'a'\nversion = '1'\n"})
    assert files == ALWAYS | {"pyproject.toml", "README.md"}


def test_a_project_that_is_built_gets_the_modules_of_its_build_and_of_the_trainer(keep):
    needed = {
        "pyproject.toml": "[project]\nname = 'a'\n[tool.hatch.version]\npath = 'src/about.py'\n",
        "setup.py": "import building",
        "building.py": "",
        "src/about.py": "",
        "src/layers.py": "",
    }
    files, _ = keep({**needed, "base.txt": "-e .\n", "model.py": "import layers", "src/unused.py": ""})
    assert files == ALWAYS | {*needed, "README.md"}


def test_more_code_than_a_site_takes_is_refused(keep, monkeypatch):
    monkeypatch.setattr(site_files, "MAX_SITE_CODE_BYTES", 100)
    with pytest.raises(CodeError, match=r"the largest files: model\.py"):
        keep({"model.py": "#" * 100})
