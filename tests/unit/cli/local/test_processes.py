"""A task's process can be started before its input is known, and never outlives its use."""

import pytest

from fedjob._errors import ProgramError
from fedjob._local import processes
from fedjob._local.processes import run_module, started_early

ECHO = "json.tool"


@pytest.fixture
def started(monkeypatch):
    children = []
    start = processes._start

    def recording(command, folder):
        children.append(start(command, folder))
        return children[-1]

    monkeypatch.setattr(processes, "_start", recording)
    return children


def test_an_early_process_serves_the_first_call_only(tmp_path, started):
    with started_early(ECHO, tmp_path):
        for call in (1, 2):
            assert run_module(ECHO, folder=tmp_path, task="echoing", text=str(call)).stdout == f"{call}\n"
            assert len(started) == call


def test_a_process_for_another_folder_is_not_used_and_ends_with_the_block(tmp_path, started):
    with started_early(ECHO, tmp_path.parent):
        run_module(ECHO, folder=tmp_path, task="echoing", text="1")
        assert started[0].poll() is None
    assert started[0].returncode is not None
    assert run_module(ECHO, folder=tmp_path.parent, task="echoing", text="1").stdout == "1\n"


def test_a_missing_folder_is_left_to_the_block(tmp_path, started):
    with started_early(ECHO, tmp_path / "missing"):
        assert started == []


def test_a_task_that_takes_too_long_is_killed(tmp_path, started):
    with pytest.raises(ProgramError, match="sleeping took longer"):
        run_module("timeit", "import time; time.sleep(600)", folder=tmp_path, task="sleeping", seconds=0.01)
    assert started[0].returncode is not None
