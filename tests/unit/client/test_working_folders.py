"""Each client works in its own view of the user's folder, and its files come back when the run stops."""

import os
import shutil
import sqlite3
from contextlib import chdir, closing, contextmanager
from pathlib import Path

import pytest

from fedjob._cluster.code.exclusions import Exclusions, Why
from fedjob_client._files import folders
from fedjob_client._files.watch import file_watch
from fedjob_protocol._user_code import mirror
from fedjob_protocol._user_code import workspace as workspaces
from fedjob_protocol._user_code.workspace import close_workspace, create_workspace, restore_files
from tests.support.own_code import write_files
from tests.support.waiting import wait_until
from tests.unit.client.builders import a_config

LARGE = {f"images/{kind}/{number}.txt": "pixels" for kind in "ab" for number in range(4)}


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setattr(mirror, "SMALL_TREE", 5)
    folder = tmp_path.resolve() / "work/project"
    write_files(folder, {"log.txt": "mine\n", "data/rows.txt": "rows", "../common/words.txt": "words", **LARGE})
    return folder


def opened(home, run="one", **options):
    return create_workspace(home, home.parents[1] / f"root-{run}", home / "runs" / run, **options)


def config_of(index, **values):
    return a_config(trainer="own:Trainer", index=index, **values)


@contextmanager
def as_client(workspace, index=0, **values):
    """Let this process be a client."""
    with pytest.MonkeyPatch.context() as patch, chdir(workspace.home):
        for name, value in workspace.variables().items():
            patch.setenv(name, value)
        folders.enter_workspace(config_of(index, **values), None)
        try:
            yield
        finally:
            folders.leave_workspace()


def test_inputs_are_found_by_relative_paths_and_a_large_folder_is_one_link(home):
    with as_client(opened(home)):
        assert [Path(name).read_text() for name in ("data/rows.txt", "../common/words.txt")] == ["rows", "words"]
        assert Path("images/a/1.txt").read_text() == "pixels"
        assert sorted(os.listdir(".")) == ["data", "images", "log.txt"]  # noqa: PTH208
        assert Path("images").is_symlink()


@pytest.mark.parametrize(
    "search",
    [
        lambda: list(Path().rglob("[0-9].txt")),
        lambda: [name for _, _, names in os.walk(".") for name in names if name[0].isdigit()],
    ],
)
def test_a_recursive_search_finds_the_files_of_a_large_folder(home, search):
    with as_client(opened(home)):
        assert len(search()) == len(LARGE)


@pytest.mark.costly
@pytest.mark.parametrize("name", ["cache", "data/cache", "images/a/cache", "new/deep/cache", "../common/cache"])
def test_a_new_file_reaches_neither_another_client_nor_a_later_run_but_its_old_path(home, name):
    first = opened(home)
    for index in (0, 1):
        with as_client(first, index):
            assert not Path(name).exists()
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(f"client {index}")

    (note,) = close_workspace(first)

    assert (home / name).read_text() == "client 0"
    assert "several clients wrote it" in note
    assert (home / "runs/one/client-files/client-1" / name.replace("..", "__parent__")).read_text() == "client 1"
    second = opened(home, "two")
    with as_client(second, 1):
        assert not Path(name).exists()
        assert not Path("new").exists()
        with pytest.raises(FileNotFoundError, match=r"an output of client-0 of .*one"):
            Path(name).read_text()
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text("again")
    assert close_workspace(second) == []
    assert (home / name).read_text() == "again"


def test_the_users_files_survive_whatever_a_client_does_to_them(home):
    with closing(sqlite3.connect(home / "rows.db")) as database:
        database.execute("create table mine (x)")
    before = {file: file.read_bytes() for file in home.rglob("*") if file.is_file()}
    workspace = opened(home)
    with as_client(workspace):
        with Path("log.txt").open("a") as log:
            log.write("theirs\n")
        assert Path("log.txt").read_text() == "mine\ntheirs\n"
        Path("data/rows.txt").rename("data/moved.txt")
        Path("data/moved.txt").write_text("other")
        Path("images/a/1.txt").write_text("other")
        Path("images/a/2.txt").unlink()
        shutil.rmtree("images/b")
        with closing(sqlite3.connect("rows.db")) as database:
            database.execute("drop table mine")
    with as_client(workspace, 1):
        assert [Path(name).read_text() for name in ("log.txt", "images/a/1.txt")] == ["mine\n", "pixels"]

    (note,) = close_workspace(workspace)

    assert {file: file.read_bytes() for file in before} == before
    assert note.startswith("images/a/1.txt and 2 more: your own file stays")
    assert (home / "runs/one/client-files/client-0/log.txt").read_text() == "mine\ntheirs\n"


def test_an_output_becomes_an_input_when_the_user_changes_it_or_the_manifest_names_it(home):
    workspace = opened(home)
    with as_client(workspace):
        write_files(Path(), {"edited.txt": "1", "named/rows.txt": "2", "other.txt": "3"})
    close_workspace(workspace)
    (home / "edited.txt").write_text("by hand")

    with as_client(opened(home, "two"), data={"name": "own", "path": "named"}):
        assert [Path(name).exists() for name in ("edited.txt", "named/rows.txt", "other.txt")] == [True, True, False]
    rules = Exclusions(home, [])
    assert [rules.reason(home / name) for name in ("edited.txt", "other.txt")] == [None, Why.RUNS]


@pytest.mark.costly
@pytest.mark.parametrize("was_killed", [False, True])
def test_a_resumed_client_has_its_own_files_and_the_users_present_code(home, was_killed):
    (home / "net.py").write_text("old")
    workspace = opened(home)
    for index in (0, 1):
        with as_client(workspace, index):
            Path("net.py").read_text()
            Path("images/cache").write_text(str(index))
            Path("data/rows.txt").unlink()
    if not was_killed:
        close_workspace(workspace)
    (home / "net.py").write_text("corrected")

    workspace = opened(home)
    restore_files(workspace)

    for index in (0, 1):
        with as_client(workspace, index):
            assert [Path(name).read_text() for name in ("images/cache", "net.py")] == [str(index), "corrected"]
            assert Path("images/b/0.txt").exists()
            assert not Path("data/rows.txt").exists()


@pytest.mark.costly
def test_a_round_shows_the_users_new_files_but_not_those_of_a_run_beside_it(home):
    beside = opened(home, "beside")
    with as_client(beside):
        Path("cache").write_text("other data")
    with as_client(opened(home)):
        with file_watch().paused():
            close_workspace(beside)
            (home / "data/more.txt").write_text("more")
        folders.switch_client(config_of(0), 2)

        assert Path("data/more.txt").exists()
        assert not Path("cache").exists()
        (home / "go").touch()
        wait_until(Path("go").exists, "a file that appears within a round")


@pytest.mark.costly
def test_on_a_host_only_the_clients_that_write_get_a_folder_and_all_see_the_files_of_the_import(home):
    workspace = opened(home)
    with as_client(workspace, hosts=50):
        Path("downloaded").write_text("for all")
        for number in (1, 2):
            for index in range(50):
                folders.switch_client(config_of(index), number)
                is_writer = index in (7, 49)
                assert Path("downloaded").read_text() == "for all"
                assert Path("data/cache").exists() == (is_writer and number == 2)
                if is_writer:
                    Path("data/cache").write_text(str(index))
                folders.end_turn()
    close_workspace(workspace)

    kept = home / "runs/one/client-files"
    assert sorted(folder.name for folder in kept.iterdir()) == ["client-49", "client-7", "host-0"]
    assert (kept / "client-49/data/cache").read_text() == "49"


@pytest.mark.parametrize("cause", ["absolute path", "no links", "crowded folder", "earlier release"])
def test_a_file_that_stays_shared_is_named_once_another_client_reads_it(home, monkeypatch, cause):
    def refuse(*_):
        raise PermissionError

    if cause == "no links":
        monkeypatch.setattr(Path, "symlink_to", refuse)
    if cause == "crowded folder":
        monkeypatch.setattr(workspaces, "is_crowded", lambda _: True)
    file = home / "cache" if cause == "absolute path" else Path("cache")
    workspace = opened(home, is_private=cause != "earlier release")
    with as_client(workspace):
        file.write_text("0")
        file.read_text()
    assert workspace.warnings() == []

    with as_client(workspace, 1):
        file.read_text()

    (warning,) = workspace.warnings()
    assert warning.startswith(f"client-1 has read the same file that client-0 of {workspace.run} has written")


@pytest.mark.costly
def test_the_clients_of_one_pod_have_their_own_folders(home, monkeypatch):
    monkeypatch.setenv("HOME", str(home.parent))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.chdir(home)
    folders.enter_workspace(config_of(0, hosts=2), None)
    try:
        for index in (0, 1):
            folders.switch_client(config_of(index), 1)
            with Path("log.txt").open("a") as log:
                log.write(str(index))
        assert Path("log.txt").read_text() == "mine\n1"
    finally:
        folders.leave_workspace()


@pytest.mark.costly
def test_a_trial_leaves_no_file_and_one_that_it_shares_is_named_by_the_run(home):
    with chdir(home), folders.trial_folder(config_of(0)):
        Path("cache").write_text("0")
        (home / "shared").write_text("0")
    assert not (home / "cache").exists()

    workspace = opened(home)
    with as_client(workspace):
        (home / "shared").read_text()

    assert "client-0 of a trial has written" in workspace.warnings()[0]
