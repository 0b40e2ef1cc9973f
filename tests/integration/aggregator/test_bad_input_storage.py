"""A full disk at commit: nothing lost, a clear reason, and the job continues.

The tests simulate a full disk with a per-process file size limit, which needs no privileges. Exceeding it fails with
"File too large" instead of "No space left on device".
"""

import resource
import sys

import psutil
import pytest

from tests.support.runs import live_run, manifest, write_manifest

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux can limit the files of a running process")


def limit_files(process: psutil.Process, most: int) -> None:
    """Limit the size of the files that a process may write."""
    process.rlimit(psutil.RLIMIT_FSIZE, (most, resource.RLIM_INFINITY))


def test_a_job_shows_why_it_waits_for_its_disk_and_continues(tmp_path):
    file = write_manifest(
        tmp_path,
        manifest(
            "full",
            rounds=100_000,
            model={"name": "mlp", "parameters": {"hiddenSizes": [128]}},
            data={"name": "digits", "maxTrainSamples": 64},
            clientGroups=[{"name": "clients", "replicas": 1}],
            evaluation={"modes": []},
        ),
    )
    with live_run(file, tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() >= 1, "a committed round")
        process = run.programs()["aggregator"]
        limit_files(process, 20_000)
        run.wait_until(lambda: run.folder.status().reason == "CheckpointFailed", "the reason in the status")
        status = run.folder.status()
        assert "too large" in status.message.lower()
        run.wait_until(lambda: "too large" in run.output.lower(), "the reason in the lines for people")
        limit_files(process, resource.RLIM_INFINITY)
        run.wait_until(lambda: run.folder.committed() > status.rounds.committed, "the next commit")
        assert run.folder.status().reason != "CheckpointFailed"
    rounds = run.folder.rounds()
    assert [record.round for record in rounds] == list(range(len(rounds)))
