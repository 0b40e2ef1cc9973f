"""Selection and locking of a run's folder."""

from pathlib import Path

import pytest

from fedjob import FedjobError
from fedjob._cli.terminal import Terminal
from fedjob._local.folder import RunFolder, choose


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_the_next_run_gets_the_next_number_and_a_job_whose_name_ends_with_one_is_another_job():
    for name in ("mnist", "mnist-2", "mnist-10"):
        Path("runs", name).mkdir(parents=True)
        Path("runs", name, "job.json").write_text("{}")
    assert choose("mnist", None, resume=False).path == Path("runs/mnist-11")
    assert choose("mnist-2", None, resume=False).path == Path("runs/mnist-2-2")


def test_a_folder_below_a_file_gives_a_one_line_error():
    Path("file").write_text("")

    with pytest.raises(FedjobError, match="file/run"):
        RunFolder(Path("file/run")).prepare()


def test_preparing_removes_process_files_of_an_earlier_run():
    folder = RunFolder(Path("here"))
    folder.prepare()
    stale = Path("here/run/client-0-0.termination")
    stale.write_text("{}")

    folder.prepare()

    assert not stale.exists()


def test_the_files_of_a_running_job_stay_when_another_run_wants_its_folder():
    with RunFolder(Path("here")).prepare():
        access = Path("here/run/aggregator.json")
        access.write_text("{}")

        with pytest.raises(FedjobError, match="in use by another"):
            RunFolder(Path("here")).prepare()

        assert access.exists()


def test_fedjob_resume_is_suggested_only_for_a_run_with_a_record_of_its_options(monkeypatch):
    monkeypatch.setattr("fedjob._local.folder.observer", Terminal)
    folder = RunFolder(Path("runs/a"))
    folder.options_file.parent.mkdir(parents=True)
    folder.job_file.touch()
    with pytest.raises(FedjobError, match="already has a run; use "):
        choose("a", folder.path, resume=False)
    folder.options_file.touch()
    with pytest.raises(FedjobError, match="already has a run; continue it with `fedjob resume "):
        choose("a", folder.path, resume=False)


@pytest.mark.parametrize("name", ["run/train.sh", "logs/alone.log", "clients/north.py", "aggregator/own.py"])
def test_a_folder_with_the_users_files_under_a_runs_names_is_refused_and_unchanged(name):
    file = Path("project", name)
    file.parent.mkdir(parents=True)
    file.write_text("mine")

    with pytest.raises(FedjobError, match=f"{file.parent.name} exists, .* for another folder"):
        RunFolder(Path("project")).prepare()

    assert sorted(Path("project").rglob("*")) == [file.parent, file]


def test_a_folder_with_other_files_takes_a_run_also_after_its_lock_is_gone():
    Path("train.py").touch()
    RunFolder(Path()).prepare().release()
    Path("lock").unlink(missing_ok=True)  # as on Windows

    RunFolder(Path()).prepare().release()

    assert Path("train.py").exists()


def test_a_folder_with_a_manifest_called_job_json_is_not_deleted():
    Path("project/clients").mkdir(parents=True)
    Path("project/job.json").write_text('{"kind": "FederatedJob"}')

    with pytest.raises(FedjobError, match="has no run"):
        RunFolder(Path("project")).delete()

    assert Path("project/clients").exists()


def test_an_empty_folder_under_a_runs_name_is_used_as_for_a_mounted_volume():
    Path("project/aggregator").mkdir(parents=True)

    RunFolder(Path("project")).prepare().release()

    assert Path("project/logs").is_dir()
