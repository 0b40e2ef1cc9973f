"""Programs are forked in the environment that the other tests leave, and behave like those that start cold."""

import psutil
import pytest

from tests.integration.steering import held_job
from tests.support.forks.starts import forking, is_forked
from tests.support.runs import FEDJOB, Folder, fedjob, live_run


@pytest.mark.slow
def test_a_forked_run_gives_the_digests_of_a_cold_one(tmp_path):
    if not is_forked([FEDJOB]):
        pytest.skip("all programs start cold")
    file = held_job(tmp_path, {"replicas": 2})
    (tmp_path / "hold-2").touch()
    with live_run(file, tmp_path / "forked") as run:
        run.wait_until(lambda: run.folder.committed() == 1, "round 1")
        for process in (psutil.Process(run.process.pid), run.programs()["client-1"]):
            assert process.cmdline()[-1] == "tests.support.forks.launcher", "a test has changed os.environ for good"
        (tmp_path / "hold-2").unlink()
        assert run.finish() == 0
    with forking(None):
        assert fedjob("run", file, "--dir", "cold", cwd=tmp_path).returncode == 0
    assert run.folder.digests() == Folder(tmp_path / "cold").digests()
