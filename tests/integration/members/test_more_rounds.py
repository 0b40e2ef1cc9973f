"""A member that was told of a job's end takes part again, with its state, when the job goes on."""

import pytest

from tests.support.momentum import with_momentum
from tests.support.outside import hand_started
from tests.support.runs import Folder, fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

pytestmark = pytest.mark.slow


def test_a_member_keeps_its_state(tmp_path):
    whole = write_manifest(tmp_path, manifest("job", rounds=4, **with_momentum(tmp_path)))
    assert fedjob("run", whole, "--dir", "whole", cwd=tmp_path).returncode == 0
    file = write_manifest(tmp_path, manifest("job", rounds=2, **with_momentum(tmp_path, external={})))
    address = f"127.0.0.1:{free_port()}"
    options = "--trainer", "momentum.py", "--state-dir", str(tmp_path / "state")
    with hand_started(tmp_path, f"http://{address}", 1, *options, PYTHONPATH=str(tmp_path)):
        for arguments in ((), ("--resume", "--set", "spec.rounds=4")):
            with live_run(file, tmp_path / "halves", "--listen", address, *arguments) as run:
                assert run.finish() == 0, run.output
    assert Folder(tmp_path / "halves").digests() == Folder(tmp_path / "whole").digests()
