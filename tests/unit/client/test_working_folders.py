"""Each process works in a real copy of the user's folder, and only its own files stay there."""

import errno
import hashlib
import importlib
import json
import mmap
import os
import shutil
import subprocess
import sys
import tarfile
from contextlib import chdir, contextmanager
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from unittest import mock

import pytest

from fedjob._cluster.code.exclusions import Exclusions
from fedjob_client._files import folders
from fedjob_client.errors import TrainerError, input_hint, public_message
from fedjob_protocol._user_code import copies, listing, shared_inputs
from fedjob_protocol._user_code.selection import Why
from fedjob_protocol._user_code.settings import FETCHED_VARIABLE
from fedjob_protocol._user_code.workspace import Workspace, close_workspace, open_workspace, own_path
from fedjob_protocol.aggregator_api import TrainingReport
from tests.support.own_code import write_files
from tests.unit.client.builders import a_config
from tests.unit.client.lifecycle.test_provenance import tracked

IMAGES = {f"images/{kind}/{number}.txt": "pixels" for kind in "ab" for number in range(4)}


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    folder = tmp_path.resolve() / "work/project"
    write_files(folder, {"log.txt": "mine\n", "data/rows.txt": "rows", "../common/words.txt": "words", **IMAGES})
    return folder


@pytest.fixture
def large(monkeypatch):
    """All inputs count as large."""
    monkeypatch.setattr(listing, "MAX_DATA_FILES", 0)


def opened(home, run="one", *, is_bundle=True, **values):
    write_files(home / "runs" / run, {"job.json": "{}", "lock": ""})
    return open_workspace(Workspace(home=str(home), is_bundle=is_bundle, **values), home / "runs" / run)


def config_of(index, **values):
    return a_config(trainer="own:Trainer", index=index, **values)


@contextmanager
def as_process(home, **variables):
    with mock.patch.dict(os.environ, variables), mock.patch.object(sys, "path", list(sys.path)), chdir(home):
        try:
            yield
        finally:
            folders._process.cache_clear()


@contextmanager
def as_client(workspace, index=0, **values):
    """Let this process be a client, and yield its settings."""
    with as_process(workspace.home, **workspace.variables()):
        yield folders.enter_workspace(config_of(index, **values))


def texts(folder):
    files = (file for file in Path(folder).rglob("[!.]*") if file.is_file())
    return {file.relative_to(folder).as_posix(): file.read_text() for file in files}


def refuse_hard_links(monkeypatch):
    monkeypatch.setattr(os, "link", mock.Mock(side_effect=OSError(errno.EXDEV, "another disk")))


@pytest.mark.parametrize("way", ["copied", "input", "much input", "much input without hard links", "data", "much data"])
def test_other_programs_see_real_files(home, tmp_path, monkeypatch, way):
    if "without hard links" in way:
        refuse_hard_links(monkeypatch)
    if "much" in way:
        monkeypatch.setattr(listing, "MAX_DATA_FILES", len(IMAGES) - 1)
    workspace = opened(home, inputs=["im*"] if "input" in way else [], data=["images"] if "data" in way else [])
    with as_client(workspace, data={"name": "own", "path": "images" if "data" in way else None}):
        found = subprocess.check_output(["find", "images", "-type", "f"], text=True).split()
        with tarfile.open(tmp_path / "all.tar", "w") as archive:
            archive.add("images")
            archived = [member.name for member in archive.getmembers() if member.isfile()]
        assert sorted(found) == archived == sorted(IMAGES)
        assert not Path("images/a/1.txt").samefile(home / "images/a/1.txt")


@pytest.mark.parametrize("hosts", [None, 2])
@pytest.mark.parametrize("path", ["data", "data/rows.txt", "linked"])
def test_a_client_that_writes_into_its_data_changes_only_its_own(home, path, hosts):
    (home / "linked").symlink_to("data")
    file = Path(Path(path).parts[0], "rows.txt")
    workspace = opened(home, data=[path])
    for index in (0, 1):
        with as_client(workspace, 0 if hosts else index, hosts=hosts, data={"name": "own", "path": path}):
            folders.switch_client(config_of(index))
            assert file.read_text() == "rows"
            file.write_text(str(index))
    close_workspace(workspace)

    assert texts(home / "data") == {"rows.txt": "rows"}
    assert texts(workspace.root) == {f"client-{index}/project/{file.as_posix()}": str(index) for index in (0, 1)}


def test_the_initial_model_is_copied_beside_data_that_are_too_large(home, monkeypatch):
    monkeypatch.setattr(listing, "MAX_DATA_BYTES", 20)
    (home / "start.safetensors").write_text("weights")
    workspace = opened(home, data=["images", "start.safetensors"])
    with as_client(workspace, data={"name": "own", "path": "images"}, model_file="start.safetensors"):
        Path("start.safetensors").write_text("trained")
        folders.check_shared_inputs(config_of(0))
    assert (home / "start.safetensors").read_text() == "weights"


@pytest.mark.parametrize("hosts", [None, 2])
@pytest.mark.parametrize("file", ["log.txt", "data/rows.txt", "linked/rows.txt", "../common/words.txt"])
def test_a_client_that_writes_into_an_input_changes_only_its_own(home, file, hosts):
    (home / "linked").symlink_to("data")
    before = (home / file).read_text()
    workspace = opened(home, is_bundle=False, inputs=["*.txt", "data", "linked", "../common"])
    for index in (0, 1):
        with as_client(workspace, 0 if hosts else index, hosts=hosts):
            folders.switch_client(config_of(index))
            assert Path(file).read_text() == before
            Path(file).write_text(str(index))
    close_workspace(workspace)

    assert (home / file).read_text() == before
    assert sorted(texts(workspace.root).values()) == ["0", "1"]


@pytest.mark.usefixtures("large")
@pytest.mark.parametrize("hosts", [None, 2])
@pytest.mark.parametrize("way", ["input", "linked input", "data"])
def test_a_write_into_a_large_input_spares_the_users_file_and_fails_the_clients(home, way, hosts):
    (home / "linked").symlink_to("data")
    name = "linked" if "linked" in way else "data"
    file = Path(name, "rows.txt")
    data = {"name": "own", "path": name if way == "data" else None}
    workspace = opened(home, is_bundle=False, inputs=[name] if "input" in way else [])
    with as_client(workspace, 2, data=data):
        assert not file.stat().st_mode & 0o222
        assert "write to another path" in input_hint(PermissionError(errno.EACCES, "denied", str(file)))
        folders.check_shared_inputs(config_of(2))
    with as_client(workspace, hosts=hosts, data=data) as config:
        file.chmod(0o600)  # root can do without this
        file.write_text("wors")
        with pytest.raises(TrainerError, match=rf"written into its copy of {name}.rows\.txt"):
            folders.check_shared_inputs(config)
    with as_client(workspace, 2, data=data) as config, pytest.raises(TrainerError):
        folders.check_shared_inputs(config)
    assert texts(home / "data") == {"rows.txt": "rows"}

    with as_client(opened(home, is_bundle=False, inputs=[name])) as config:  # the run is resumed
        assert file.read_text() == "rows"
        folders.check_shared_inputs(config)


@pytest.mark.usefixtures("large")
def test_large_inputs_take_room_once_and_only_while_the_run_lasts(home):
    workspace = opened(home, is_bundle=False, inputs=["images", "log.txt"])
    workspace.share_inputs(())
    for index in range(3):
        with as_client(workspace, index) as config:
            Path("new").write_text(str(index))
            Path("new").replace("log.txt")  # as libraries save checkpoints
            folders.check_shared_inputs(config)
    copied = {file.stat().st_ino for file in Path(workspace.root).glob("*/project/images/*/*")}
    close_workspace(workspace)

    assert len(copied) == len(IMAGES)
    assert (home / "log.txt").read_text() == "mine\n"
    assert texts(workspace.root) == {f"client-{index}/project/log.txt": str(index) for index in range(3)}


@pytest.mark.usefixtures("large")
@pytest.mark.parametrize("limit", ["time", "disk"])
def test_inputs_that_cannot_be_cloned_and_are_too_large_are_refused_before_they_are_copied(home, monkeypatch, limit):
    monkeypatch.setattr(shared_inputs, "_clone", lambda *_: False)
    if limit == "time":
        monkeypatch.setattr(shared_inputs, "MAX_COPIED_BYTES", 40)
    else:
        monkeypatch.setattr(shutil, "disk_usage", lambda _: mock.Mock(free=80))
    workspace = opened(home, inputs=["images"])
    with pytest.raises(OSError, match=r"such as images.*an absolute path"):
        workspace.share_inputs(())
    assert texts(workspace.root) == {}


@pytest.mark.parametrize("is_large", [False, True])
def test_a_sites_trainer_gets_a_copy_of_the_data_that_the_policy_names_by_an_absolute_path(home, monkeypatch, is_large):
    monkeypatch.setattr(listing, "MAX_DATA_FILES", 0 if is_large else 5)
    rows = home / "data/rows.txt"
    workspace = opened(home, is_bundle=False, data=[str(rows)])
    with as_client(workspace, data={"name": "own", "path": str(rows)}):
        assert own_path(rows).read_text() == "rows"
        assert not own_path(rows).samefile(rows)
        assert own_path(home.parent / "common/words.txt") == home.parent / "common/words.txt"


@pytest.mark.parametrize("cache", ["ready.npy", "ready.json", "ready/part.arrow", "net/ready.pt", "data/ready"])
def test_a_copy_has_the_code_and_what_the_job_declares_but_no_cache_of_a_lone_run(home, cache):
    code = dict.fromkeys(["train.py", "net/wide.py", f"net/fast{EXTENSION_SUFFIXES[0]}"], "")
    write_files(home, {**code, cache: "of one site"})
    workspace = opened(home, is_bundle=False, inputs=["log.txt"])
    with as_client(workspace, data={"name": "own", "path": "data/rows.txt"}):
        assert set(texts(".")) == {*code, "log.txt", "data/rows.txt"}
        assert not Path("ready").exists()


@pytest.mark.parametrize(("path", "named"), [("log.txt", "log.txt"), ("data/new log", "data"), ("absent/a.txt", None)])
def test_an_error_names_the_file_or_folder_that_is_not_listed(home, path, named):
    with as_client(opened(home, is_bundle=False)):
        with pytest.raises(FileNotFoundError) as raised:
            Path(path).read_text()
        hint = input_hint(raised.value)
    assert f"lacks {named}; unless it is a cache, list it in `inputs`" in hint if named else not hint


def test_a_table_is_read_beside_the_files_that_belong_to_it(home):
    write_files(home, dict.fromkeys(["labels.csv", "rows.sas7bdat", "formats.sas7bcat"], ""))
    workspace = opened(home, is_bundle=False)
    with as_client(workspace, data={"name": "images", "path": "labels.csv"}) as config:
        assert config.data.path == str(home / "labels.csv")
    with as_client(workspace, 1, data={"name": "table", "path": "rows.sas7bdat"}):
        assert set(texts(".")) == {"rows.sas7bdat", "formats.sas7bcat"}


@pytest.mark.usefixtures("large")
def test_a_large_input_that_is_a_link_to_a_file_is_a_real_file(home):
    (home / "data/words.txt").symlink_to("../../common/words.txt")
    with as_client(opened(home, inputs=["data"])):
        assert not Path("data/words.txt").is_symlink()
        assert Path("data/words.txt").read_text() == "words"
        assert not Path("data/words.txt").samefile(home.parent / "common/words.txt")


def test_a_copy_lacks_a_run_whose_lock_is_gone_but_has_the_users_logs(home):
    write_files(home, dict.fromkeys(["old/job.json", "old/aggregator/model", "notes/job.json", "notes/logs/a"], ""))
    with as_client(opened(home)):
        assert not Path("old").exists()
        assert set(texts("notes")) == {"job.json", "logs/a"}


def test_a_copy_lacks_tools_runs_keys_and_the_data_of_others(home):
    left_out = [".git/HEAD", "env/pyvenv.cfg", "__pycache__/net.pyc", "state/party.key", "north.csv"]
    write_files(home, dict.fromkeys([*left_out, "south.csv", "runs/board/events"], ""))
    (home / "again").symlink_to(".")
    (home / "words").symlink_to("../common")
    with as_client(
        opened(home, data=["north.csv", str(home / "south.csv")]), data={"name": "own", "path": "south.csv"}
    ):
        assert set(texts(".")) == {
            "log.txt",
            "data/rows.txt",
            "south.csv",
            "runs/board/events",
            "words/words.txt",
            *IMAGES,
        }


def test_the_users_files_survive_and_only_the_clients_own_stay(home):
    before = texts(home.parent)
    workspace = opened(home, inputs=["images", "../common"])
    with as_client(workspace):
        os.truncate("log.txt", 2)
        subprocess.run("echo other > data/rows.txt; rm -r images/b", shell=True, check=True)
        write_files(Path(), {"images/a/cache": "0", "../common/cache": "0"})
    with as_client(workspace, 1):
        assert texts("..") == before
    close_workspace(workspace)

    assert {name: text for name, text in texts(home.parent).items() if "runs" not in name} == before
    own = {
        "project/log.txt": "mi",
        "project/data/rows.txt": "other\n",
        "project/images/a/cache": "0",
        "common/cache": "0",
    }
    assert texts(workspace.root) == {f"client-0/{name}": text for name, text in own.items()}
    assert Exclusions(home).reason(Path(workspace.root, "client-0/project/net.py")) is Why.RUNS


@pytest.mark.parametrize("code", [".", "src", "../../library", ".."])
def test_code_is_imported_from_the_copy_and_forgotten_after_a_trial(home, code):
    write_files(home / code, {"beside.py": "", "vocabulary": "words"})
    with as_process(home):
        config = config_of(0, trainer_path=os.path.normpath(home / code), inputs=[f"{code}/vocabulary"])
        with folders.trial_folder(config):
            sys.path.insert(0, folders.in_copy(config).trainer_path)
            file = Path(importlib.import_module("beside").__file__)
            assert file.parent.samefile(code)
            assert file.with_name("vocabulary").read_text() == "words"
            file.with_name("cache").touch()
        assert not file.exists()
        assert not (home / code / "cache").exists()
        assert "beside" not in sys.modules
        assert Path.cwd() == home


def test_a_table_outside_the_folder_keeps_the_files_beside_it(home):
    path = "../common/words.txt"
    with as_client(opened(home, data=[path]), data={"name": "images", "path": path}) as config:
        assert config.data.path == str(home.parent / "common/words.txt")


@pytest.mark.parametrize("stop", ["stopped", "killed", "with an input further out"])
def test_a_resumed_client_has_its_own_files_and_the_users_present_ones(home, stop):
    write_files(home, {"net.py": "old", "settings.yaml": "old", "gone.py": "", "../../far/x": "far"})
    workspace = opened(home)
    for index in (0, 1):
        with as_client(workspace, index):
            write_files(Path(), {"images/cache": str(index), "log.txt": "theirs", "../beside": "kept"})
            Path("data/rows.txt").unlink()
    (home / "net.py").write_text("corrected")
    with as_client(workspace):  # a process that is replaced within the run
        assert Path("net.py").read_text() == "old"
    if stop != "killed":
        close_workspace(workspace)
    (home / "settings.yaml").write_text("corrected")
    (home / "gone.py").unlink()

    workspace = opened(home, inputs=["../../far"] if "input" in stop else [])

    for index in (0, 1):
        with as_client(workspace, index):
            expected = {"images/cache": str(index), "log.txt": "theirs", "net.py": "corrected"}
            assert texts(".") == expected | IMAGES | {"settings.yaml": "corrected"}
            assert Path("../beside").read_text() == "kept"
            assert Path("../../far/x").exists() == ("input" in stop)


def test_a_file_that_was_half_copied_is_not_taken_for_the_clients(home):
    def fill_disk(_source, target):
        Path(target).write_text("mi")
        raise KeyboardInterrupt

    workspace = opened(home)
    with mock.patch("shutil.copyfile", fill_disk), pytest.raises(KeyboardInterrupt), as_client(workspace):
        pass
    with as_client(workspace):
        assert texts(".") == {"log.txt": "mine\n", "data/rows.txt": "rows", **IMAGES}


@pytest.mark.parametrize("is_killed", [False, True])
def test_the_clients_of_a_host_have_their_own_files_and_those_of_the_import(home, is_killed):
    workspace = opened(home, inputs=["images"])
    for number in (1, 2):
        with as_client(workspace, hosts=9):
            if number == 1:
                Path("downloaded").write_text("for all")
            for index in range(9):
                folders.switch_client(config_of(index))
                expected = {"downloaded": "for all", "log.txt": "mine\n", "data/rows.txt": "rows", **IMAGES}
                if index in (3, 8) and number == 2:
                    expected |= {"images/new/cache": str(index)}
                if index == 5 and number == 2:
                    expected |= {"log.txt": "mine\n5"}
                assert texts(".") == expected
                if index in (3, 8):
                    write_files(Path(), {"images/new/cache": str(index)})
                elif index == 5:
                    with Path("log.txt").open("a") as log:
                        log.write("5")
                elif index == 6:
                    shutil.rmtree("data")
        if not is_killed:
            close_workspace(workspace)
    close_workspace(workspace)

    assert texts(workspace.root) == {
        "host-0/project/downloaded": "for all",
        "client-3/project/images/new/cache": "3",
        "client-5/project/log.txt": "mine\n55",
        "client-8/project/images/new/cache": "8",
    }


def test_a_file_that_a_host_cannot_move_fails_the_next_client(home):
    with as_client(opened(home), hosts=2):
        folders.switch_client(config_of(0))
        Path("open.log").touch()
        with (
            mock.patch("os.replace", side_effect=PermissionError),
            pytest.raises(TrainerError, match="clientsPerPod: 1"),
        ):
            folders.switch_client(config_of(1))


def test_the_clients_of_one_pod_have_their_own_files(home):
    with as_process(home, HOME=str(home.parent), KUBERNETES_SERVICE_HOST="127.0.0.1"):
        folders.enter_workspace(config_of(0, hosts=2))
        for index in (0, 1):
            folders.switch_client(config_of(index))
            with Path("log.txt").open("a") as log:
                log.write(str(index))
        assert Path("log.txt").read_text() == "mine\n1"


@pytest.mark.parametrize(("limit", "value"), [("MAX_FILES", 8), ("MAX_BYTES", 20)])
def test_a_folder_that_is_too_large_names_what_to_list(home, monkeypatch, limit, value):
    monkeypatch.setattr(listing, limit, value)
    with pytest.raises(listing.TooLargeError, match=r"most files are in images.*`inputs`"):
        Workspace(home=str(home), is_bundle=True).entries()
    assert Workspace(home=str(home), is_bundle=True, inputs=["images"]).entries()
    assert Workspace(home=str(home), is_bundle=True, data=["images"]).entries(["images"])


@pytest.mark.parametrize("was_killed", [False, True])
def test_a_run_of_0_5_keeps_its_clients_files_and_its_outputs_are_no_inputs(home, tmp_path, was_killed):
    run = home / "runs/one"
    (home / "net.py").write_text("corrected")
    if was_killed:
        digest = hashlib.sha256(bytes(run)).hexdigest()[:16]
        (tmp_path / "cache/fedjob/work").mkdir(mode=0o700, parents=True)
        mirror = tmp_path / f"cache/fedjob/work/.fedjob-work-{digest}-1/clients/client-0{home}"
        write_files(mirror, {"cache": "0", "../../above": "up", "net.py": "old"})
        (mirror / "images").symlink_to(f"/.{home}/images")
    else:
        kept = run / "client-files/client-0"
        write_files(kept, {"cache": "0", "__parent__/__parent__/above": "up"})
        (home / "cache").hardlink_to(kept / "cache")
        line = ["cache", [1, (home / "cache").stat().st_mtime_ns], f"client-0 of {run}"]
        (home / ".fedjob-outputs").write_text(f"{json.dumps(line)}\n")

    workspace = opened(home)

    with as_client(workspace):
        assert [Path(name).read_text() for name in ("cache", "../../above", "net.py")] == ["0", "up", "corrected"]
        assert not Path("images").is_symlink()
        Path("cache").write_text("more")
    with as_client(workspace, 1):
        assert not Path("cache").exists()


def test_a_cache_beside_the_data_is_no_change_of_them(home):
    with as_client(opened(home, data=["data"]), data={"name": "own", "path": "data"}) as config:
        tracker = tracked(config)
        Path("data/cache").write_text("0")
        assert tracker.added_to(TrainingReport(), 1).notices is None
        (home / "data/rows.txt").write_text("other rows")
        assert tracker.added_to(TrainingReport(), 2).notices == ("DataChanged",)


def test_odd_files_hide_no_others(home):
    name = os.fsdecode(b"caf\xe9.txt")
    write_files(home, {name: "latin", "fixed.txt": "read-only"})
    (home / "fixed.txt").chmod(0o444)
    (home / "a-loop").symlink_to("a-loop")
    (home / "a-lost").symlink_to("nowhere")
    os.mkfifo(home / "a-pipe")
    expected = {name: "latin", "fixed.txt": "read-only", "log.txt": "mine\n", "data/rows.txt": "rows", **IMAGES}
    workspace = opened(home)
    with as_client(workspace, hosts=2):
        for index in (0, 1):
            folders.switch_client(config_of(index))
            assert texts(".") == expected
            Path(name).write_text(str(index))
    close_workspace(workspace)
    assert texts(workspace.root) == {f"client-{index}/project/{name}": str(index) for index in (0, 1)}


@pytest.mark.parametrize("hosts", [None, 2])
def test_nothing_is_deleted_through_a_link_that_a_client_has_made(home, hosts):
    write_files(home, {"data/read.py": "code"})
    for _ in range(2):
        workspace = opened(home)
        with as_client(workspace, hosts=hosts):
            if not Path(workspace.root, "client-0/project/data").is_symlink():
                folders.switch_client(config_of(0))
                shutil.rmtree("data")
                Path("data").symlink_to(home / "data")
        close_workspace(workspace)
        assert texts(home / "data") == {"rows.txt": "rows", "read.py": "code"}
        assert Path(workspace.root, "client-0/project/data").is_symlink()


def test_data_below_an_input_that_is_a_link(home):
    (home / "scans").symlink_to("images")
    with as_client(opened(home, inputs=["scans"], data=["scans/a"]), data={"name": "own", "path": "scans/a"}):
        assert texts("scans/") == texts(home / "images")


@pytest.mark.parametrize("pattern", ["**/*.txt", "*"])
def test_a_pattern_finds_nothing_in_runs_environments_and_state(home, pattern):
    write_files(home, dict.fromkeys(["env/pyvenv.cfg", "env/list.txt", "state/party.key", "state/rows.txt"], ""))
    workspace = opened(home, inputs=[pattern])
    with as_client(workspace):
        Path("private.txt").touch()
    with as_client(workspace, 1):
        assert set(texts(".")) == {"log.txt", "data/rows.txt", *IMAGES}


def test_a_copy_that_the_user_has_deleted_after_a_kill_is_made_anew(home):
    with as_client(workspace := opened(home)):
        before = texts(".")
    shutil.rmtree(Path(workspace.root, "client-0"))
    with as_client(opened(home)):
        assert texts(".") == before


def test_a_host_keeps_no_file_of_a_large_input_apart(home, monkeypatch):
    monkeypatch.setattr(listing, "MAX_DATA_FILES", len(IMAGES) - 1)
    with as_client(opened(home, inputs=["images"]), hosts=2):
        folders.switch_client(config_of(0))
        with Path("log.txt").open("r+b") as log, mmap.mmap(log.fileno(), 0) as content:
            content[:1] = b"l"
        with mock.patch.object(copies, "_version", wraps=copies._version) as version:
            folders.switch_client(config_of(1))
        assert Path("log.txt").read_text() == "mine\n"
        files = {Path(call.args[0]).name for call in version.call_args_list if call.args[0].endswith(".txt")}
        assert files == {"log.txt", "rows.txt"}


@pytest.mark.parametrize("missing", [ModuleNotFoundError("No module named 'smith'"), FileNotFoundError("smith.csv")])
def test_a_pod_and_a_site_name_the_option_that_sends_a_missing_file(missing, monkeypatch):
    error = TrainerError(str(missing))
    error.__cause__ = missing
    assert "--include" in public_message(error)
    assert "smith" not in public_message(error)
    monkeypatch.setenv(FETCHED_VARIABLE, "code")
    assert "--include" in input_hint(missing)
