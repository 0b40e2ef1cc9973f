"""A member runs its own copy of a script, if it has listed the job's command."""

import pytest

from tests.support.outside import HandStarted
from tests.support.own_code import write_files
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

pytestmark = pytest.mark.slow
SCRIPT = """\
import pathlib, sys
import numpy as np
from fedjob_client import script

pathlib.Path(__file__).with_name("ran").write_text(sys.argv[1])
model = {"w": np.zeros(1)}
for epoch in script.rounds(model):
    model["w"] += 1
    epoch.report(num_examples=20)
"""


@pytest.mark.parametrize("listed", ["train.py --fast", "train.py"])
def test_the_server_cannot_choose_the_arguments(tmp_path, listed):
    address, site = f"127.0.0.1:{free_port()}", tmp_path / "site"
    write_files(site, {"train.py": SCRIPT})
    group = {"name": "sites", "external": {}, "trainer": "train.py", "args": ["--fast"]}
    document = manifest("j", rounds=1, model={"name": "net"}, clientGroups=[group], evaluation={"modes": []})
    with live_run(write_manifest(tmp_path, document), tmp_path / "run", "--listen", address) as run:
        member = HandStarted(tmp_path, f"http://{address}", "--trainer", listed, PYTHONPATH=str(site))
        try:
            if listed == "train.py":
                run.wait_until(lambda: "with all its arguments" in str(run.folder.document()), "the refusal")
                assert not (site / "ran").exists()
            else:
                assert run.finish() == 0, run.output
                assert (site / "ran").read_text() == "--fast"
        finally:
            member.kill()
