"""The files that go to a cluster with a trainer."""

import pytest

from fedjob._cluster.code.selection import Folder
from fedjob._cluster.code.unsent import missed, names_in, names_in_source
from fedjob._errors import UsageError
from fedjob._local.code import Code
from fedjob_protocol._user_code.preparation import SiteFiles
from fedjob_protocol._user_code.selection import RequirementFiles, Why
from tests.support.own_code import write_files


def select(folder, files, include=(), script="main.py", named=(), args=()):
    write_files(folder, files)
    code = Folder(Code(folder), SiteFiles(scripts=[script], include=include, args=args))
    return code.with_rest(code.selection(RequirementFiles()), named)


UNRELATED = dict.fromkeys(["dump.py", "old/fix.py", "net/unused.py", "net/deep/unused.py", "test_main.py"], "")


@pytest.mark.parametrize(
    ("main", "needed"),
    [
        ("", {}),
        ("import wide", {"wide.py": "import narrow", "narrow.py": "import wide"}),
        ("import net.deep.a", {"net/__init__.py": "", "net/deep/a.py": "from .. import b", "net/b.py": ""}),
        ("from net import a, Layer", {"net/a.py": "from .b import c", "net/b.py": ""}),
        ("def later():\n    import wide", {"wide.py": ""}),
        ("try:\n    import wide\nexcept ImportError:\n    pass", {"wide.py": ""}),
        ("if __name__ == '__main__':\n    import wide", {"wide.py": "if __name__ == '__main__':\n    import dump"}),
        ("net = importlib.import_module('net.a').Net", {"net/a.py": ""}),
        ("if TYPE_CHECKING:\n    import dump", {}),
        ("# import dump\nHELP = 'import dump, or run old/fix.py'", {}),
        ("import_module(f'net.{name}')", {}),
    ],
)
def test_of_the_python_files_only_the_script_and_what_it_imports_go(tmp_path, main, needed):
    found = select(tmp_path, {"main.py": main, **needed, **UNRELATED})
    assert found.files.keys() == {"main.py", *needed}
    assert found.left_out["dump.py"] is found.left_out["old/"] is Why.NOT_IMPORTED


def test_a_script_imports_from_its_own_folder_first(tmp_path):
    files = {"src/main.py": "import wide, shared", "src/wide.py": "", "wide.py": "", "shared.py": ""}
    assert select(tmp_path, files, script="src/main.py").files.keys() == files.keys() - {"wide.py"}


def test_an_included_module_brings_its_packages_and_its_imports(tmp_path):
    needed = {
        "main.py": "",
        "net/__init__.py": "",
        "net/deep/a.py": "from .. import b\nimport c",
        "net/b.py": "",
        "c.py": "",
    }
    assert select(tmp_path, needed | UNRELATED, include=["net/deep/a.py"]).files.keys() == needed.keys()


def test_the_classes_that_included_settings_and_arguments_name_are_imports(tmp_path):
    needed = {
        "main.py": "",
        "conf/a.yaml": "_target_: net.a.Net\nb: {class_path: 'b.B'}",
        "net/a.py": "",
        "b.py": "",
        "c.py": "",
    }
    files = needed | UNRELATED | {"other.yaml": "_target_: dump.Rows"}
    assert select(tmp_path, files, include=["conf"], args=["loss._target_=c.Loss"]).files.keys() == needed.keys()


def test_a_module_that_stays_behind_brings_no_others_and_may_be_optional(tmp_path):
    main = "try:\n    import local\nexcept ImportError:\n    pass"
    found = select(tmp_path, {"main.py": main, "local.py": "import dump", ".gitignore": "local.py", **UNRELATED})
    assert (list(found.files), found.left_out["local.py"]) == (["main.py"], Why.IGNORED)


def test_a_script_that_the_code_starts_is_reported_as_missing(tmp_path):
    found = select(tmp_path, {"main.py": "run([python, 'dump.py'])", **UNRELATED})
    assert missed(found, {"dump.py"}, with_folders=True) == ["dump.py"]


def test_other_files_leave_a_folder_only_if_they_are_included(tmp_path):
    main = "import net.a\nFILES = 'conf/a.yaml', 'rows.csv', 'rows.json', 'token.txt', 'db.yaml'"
    own = {"main.py": main, "net/a.py": "from . import b", "net/b.py": "", "conf/a.yaml": ""}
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
    named = names_in_source(tmp_path / "main.py", files["main.py"].encode()) | names_in({"paths": names[1:]})
    found = select(tmp_path, files, named=named)
    assert (list(found.files), missed(found, named, with_folders=False)) == (["main.py"], names)
    found = select(tmp_path, files, named=named, include=names)
    assert (found.files.keys(), missed(found, named, with_folders=False)) == (files.keys(), [])


def test_a_link_brings_no_file_that_could_not_go_itself(tmp_path):
    (tmp_path / "rows.py").symlink_to("local.py")
    with pytest.raises(UsageError, match=r"needs rows\.py.*ignored by Git"):
        select(tmp_path, {"main.py": "import rows", "local.py": "", ".gitignore": "local.py"})


def test_a_notebook_needs_its_exact_name_and_a_password_in_settings_too(tmp_path):
    files = {"main.py": "", "a.ipynb": "{}", "runs/b.ipynb": "{}", "db.yaml": "password: abcdefg"}
    assert list(select(tmp_path, files, include=["*"]).files) == ["main.py"]
    assert select(tmp_path, files, include=list(files)).files.keys() == files.keys()


def test_parent_and_nested_gitignore_files_apply(tmp_path):
    write_files(tmp_path, {".git/HEAD": "", ".gitignore": "gen_*\n!\nscratch/"})
    files = {
        "main.py": "def later():\n    from p import gen_a, gen_b, c",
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
    write_files(folder, {"main.py": "import needed", "../outside.py": "", **files})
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
        names_in_source(tmp_path / "main.py", b"\ndef")


def test_a_cell_takes_along_only_what_it_imports(tmp_path):
    write_files(tmp_path, {"nets/wide.py": "", "other.py": ""})
    for source, sent in (("import numpy", set()), ("from nets import wide", {"nets/wide.py"})):
        folder = Folder(Code(tmp_path, {"cell.py": source}), SiteFiles(modules=["cell"]))
        assert folder.selection(RequirementFiles()).files.keys() == {"cell.py", *sent}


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
