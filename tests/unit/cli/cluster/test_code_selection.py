"""The files that go to a cluster with a trainer."""

import re
from importlib.metadata import packages_distributions

import pytest

from fedjob._cluster.code.exclusions import Why
from fedjob._cluster.code.images import lacking, lacking_in_aggregator
from fedjob._cluster.code.libraries import imported_by
from fedjob._cluster.code.selection import Selection
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob_protocol._user_code.imports import ImportCertainty
from tests.support.own_code import write_files
from tests.support.repository import ROOT


def select(folder, files, texts=(), **options):
    write_files(folder, files)
    imported = imported_by(Code(folder), ["main"], ())
    return Selection(Code(folder), imported.sources, texts=[*imported.texts, *texts], **options)


def test_only_python_files_leave_a_folder_unasked(tmp_path):
    main = "import net.a\nFILES = 'conf/a.yaml', 'rows.csv', 'rows.json', 'token.txt', 'db.yaml'"
    own = {"main.py": main, "net/a.py": "from . import b", "net/b.py": "", "net/old.py": "print 1", "conf/a.yaml": ""}
    own["other.py"] = ""
    others = ["net/people.json", "rows.csv", "rows.json", "token.txt", "e/pyvenv.cfg", "runs/a", "a.ipynb"]
    found = select(tmp_path, own | dict.fromkeys(others, "") | {"db.yaml": "password: abcdefg"}, include=["conf"])
    assert found.files.keys() == own.keys()
    assert found.left_out == {
        **dict.fromkeys(["rows.csv", "rows.json", "net/people.json", "db.yaml"], Why.NOT_PYTHON),
        "token.txt": Why.SECRET,
        "e/": Why.ENVIRONMENT,
        "runs/": Why.RUNS,
        "a.ipynb": Why.NOTEBOOK,
    }


@pytest.mark.parametrize("suffix", ["json", "txt", "yaml", "yml", "toml", "ini", "cfg", "j2", "md", "csv", "JSON"])
def test_a_named_file_that_is_not_python_goes_only_if_it_is_included(tmp_path, suffix):
    names = [f"patients.{suffix}", f"ward/north.{suffix}"]
    files = {"main.py": f"open({names[0]!r})", **dict.fromkeys(names, "[1]")}
    found = select(tmp_path, files, texts=names[1:])
    assert (list(found.files), found.missed) == (["main.py"], names)
    found = select(tmp_path, files, texts=names[1:], include=names)
    assert (found.files.keys(), found.missed) == (files.keys(), [])


def test_a_link_does_not_make_python_of_a_file(tmp_path):
    (tmp_path / "rows.py").symlink_to("rows.json")
    assert list(select(tmp_path, {"main.py": "'rows.py'", "rows.json": "[1]"}).files) == ["main.py"]


def test_a_notebook_needs_its_exact_name_and_a_password_in_settings_too(tmp_path):
    files = {"main.py": "", "a.ipynb": "{}", "runs/b.ipynb": "{}", "db.yaml": "password: abcdefg"}
    assert list(select(tmp_path, files, include=["*"]).files) == ["main.py"]
    assert select(tmp_path, files, include=list(files)).files.keys() == files.keys()


def test_parent_and_nested_gitignore_files_apply(tmp_path):
    write_files(tmp_path, {".git/HEAD": "", ".gitignore": "gen_*\n!\nscratch/"})
    files = {
        "main.py": "import p",
        "p/.gitignore": "!gen_b.py\n/c.py",
        "p/gen_a.py": "",
        "p/gen_b.py": "",
        "p/c.py": "",
    }
    assert select(tmp_path / "job", files).files.keys() == {"main.py", "p/gen_b.py"}
    assert "main.py" in select(tmp_path / "scratch", files).files


@pytest.mark.parametrize(
    ("files", "why"),
    [
        ({"needed.py": "", ".gitignore": "needed.py"}, "ignored by Git"),
        ({"needed.py": "\nAPI_KEY = 'abcdefghij'"}, "line 2 looks like a secret"),
        ({}, "link that leaves the folder"),
    ],
)
def test_a_needed_module_is_never_left_out_silently(tmp_path, files, why):
    folder = tmp_path / "job"
    write_files(folder, {"main.py": "def f():\n import needed", "../outside.py": "", **files})
    if not files:
        (folder / "needed.py").symlink_to(tmp_path / "outside.py")
    with pytest.raises(UsageError, match=f"needs needed.py.*{why}"):
        select(folder, {})
    assert "needed.py" in select(folder, {}, include=["needed.py"]).files


def test_a_pattern_adds_data_but_no_secrets(tmp_path):
    files = dict.fromkeys(["main.py", "d/a.npy", "d/.env", "d/.ssh/config"], "")
    assert select(tmp_path, files, include=["d"]).files.keys() == {"main.py", "d/a.npy"}


@pytest.mark.parametrize("pattern", ["", "../*", "/a", "*.none"])
def test_a_wrong_pattern_is_refused(tmp_path, pattern):
    with pytest.raises(UsageError, match="pattern"):
        select(tmp_path, {"main.py": ""}, include=[pattern])


def test_a_syntax_error_is_found_before_a_pod_starts(tmp_path):
    with pytest.raises(UsageError, match=r"main\.py, line 2"):
        select(tmp_path, {"main.py": "\ndef"})


def test_a_cell_takes_its_folder_along_only_if_it_imports_from_there(tmp_path):
    write_files(tmp_path, {"nets/wide.py": "", "other.py": ""})
    for source, sent in (("import numpy", set()), ("from nets import wide", {"nets/wide.py", "other.py"})):
        code = Code(tmp_path, {"cell.py": source})
        assert Selection(code, imported_by(code, ["cell"], ()).sources).files.keys() == {"cell.py", *sent}


def test_a_scripts_neighbours_come_first_and_are_no_libraries(tmp_path):
    files = {"src/run.py": "import util, space, data", "src/util.py": "import a", "util.py": "import b"}
    write_files(tmp_path, files | {"src/space/x.py": "import c", "data/rows.csv": ""})
    assert imported_by(Code(tmp_path), (), ["src/run.py"]).libraries.keys() == {"a", "data"}


def test_only_unconditional_imports_are_certain(tmp_path):
    main = "import a\ndef f(): import b\ntry: import c\nexcept ImportError: pass\nif __name__ == '__main__': import d"
    write_files(tmp_path, {"main.py": main})
    assert imported_by(Code(tmp_path), ["main"], ()).libraries == {
        "a": ImportCertainty.CERTAIN,
        "b": ImportCertainty.LIKELY,
        "c": ImportCertainty.OPTIONAL,
    }


@pytest.mark.costly
@pytest.mark.parametrize("image", ["client", "client-torch", "aggregator"])
def test_the_known_modules_are_those_of_the_image(image):
    on_linux = r"(?m)^([\w-]+)==(?!\S+ ; sys_platform == 'win32' \\)"
    pinned = set(re.findall(on_linux, (ROOT / f"requirements/image-{image}.txt").read_text()))
    installed, known = set(), set()
    for module, packages in packages_distributions().items():
        names = {name.lower().replace("_", "-") for name in packages if not name.startswith("fedjob")}
        installed |= names
        if len(names) > 1:  # a namespace
            names &= pinned
        absent = lacking([module], has_torch=image == "client-torch")
        known |= set() if (lacking_in_aggregator([module]) if image == "aggregator" else absent) else names
    assert known == pinned & installed


PRIVATE = {
    "north.invitation": "",
    "renamed.json": '{"hub": {}, "site": "north", "secret": "", "expiresAt": ""}',
    "federations/heart/hub.json": "",
    "elsewhere/heart/serve/lock": "",
    "elsewhere/heart/access.json": "",
    "state/party.key": "",
    "state/site.yaml": "",
    "state/_federation/jobs/a/own.py": "",
}


def test_invitations_hubs_and_state_folders_are_not_sent_even_by_name(tmp_path):
    (tmp_path / "link.yaml").symlink_to("state/site.yaml")
    files = PRIVATE | {"main.py": f"FILES = {[*PRIVATE, 'link.yaml']}", "own/federations/code.py": ""}
    assert select(tmp_path, files, include=["*"]).files.keys() == {"main.py", "own/federations/code.py"}
    for name in (*PRIVATE, "link.yaml"):
        with pytest.raises(UsageError, match="is private to a hub or a site"):
            select(tmp_path, {}, include=[name])
