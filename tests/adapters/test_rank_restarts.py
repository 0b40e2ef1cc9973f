"""Ranks start, restart and continue. `make test-ranks` runs this file with the oldest and the newest PyTorch."""

import os
import pickle
from contextlib import suppress

import pytest
import torch

from fedjob_client._lifecycle.devices import Move
from fedjob_client.errors import ClientError, TensorsLostError
from fedjob_client.script._tensor_files import TensorFiles
from tests.adapters.test_scripts import succeed
from tests.support.runs import Folder
from tests.support.script_clients import script_clients, script_job

pytestmark = pytest.mark.timeout(600)  # each torchrun and each rank imports PyTorch

SCRIPT = """\
import os, pathlib, sys, torch
from fedjob_client import script

torch.distributed.init_process_group("gloo")
rank = torch.distributed.get_rank()
model = torch.nn.Sequential(torch.nn.Linear(600, 300), torch.nn.Tanh(), torch.nn.Linear(300, 3))
if sys.argv[1] == "sharded":
    from torch.distributed.fsdp import fully_shard
    fully_shard(model, mesh=torch.distributed.init_device_mesh("cpu", (2,)))
else:
    model = torch.nn.parallel.DistributedDataParallel(model)
optimizer = torch.optim.Adam(model.parameters(), 0.01)
for epoch in script.rounds(model, keep=[optimizer]):
    model(torch.randn(5, 600)).square().mean().backward()
    optimizer.step()
    optimizer.zero_grad()
    if rank == 1 and epoch == 1 and (mark := pathlib.Path(sys.argv[2])).exists():
        mark.unlink()
        os.kill(os.getpid(), 9)
    epoch.report(num_examples=5)
"""
"""Adam's state is large enough for a file. A mark kills the second rank once, in round 2."""
LAYOUTS = {"processes": {"torchrunProcesses": 2}, "nodes": {"torchrunProcesses": 1, "nodes": 2}}
TYPES = (torch.float32, torch.float64, torch.bfloat16, torch.uint8, torch.bool, torch.complex64, torch.float8_e5m2)


@pytest.mark.slow_except("replicated-processes")
@pytest.mark.parametrize(("kind", "layout"), [("replicated", "processes"), ("sharded", "nodes")])
def test_ranks_get_their_optimizer_back_after_a_kill(tmp_path, kind, layout):
    with script_clients(tmp_path) as start:
        client = start(SCRIPT, args=[kind, str(tmp_path / "mark")], **LAYOUTS[layout])
        client.train(1)
        assert list(tmp_path.glob("state/**/*.1.pt"))
        expected = client.bits(2)
        client.processes()[1].kill()
        with suppress(ClientError):  # it may learn of the kill only in this step
            client.train(2)
        assert client.bits(2) == expected


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("kind", ["replicated", "sharded"])
def test_a_job_that_is_killed_and_continued_equals_an_undisturbed_one(tmp_path, tmp_path_factory, kind, layout):
    mark = tmp_path_factory.mktemp("outside") / "mark"  # a script sees only a copy of the job's folder
    file = script_job(tmp_path, SCRIPT, {"args": [kind, str(mark)], **LAYOUTS[layout]})
    succeed("run", file, "--dir", "calm", cwd=tmp_path)
    mark.touch()
    succeed("run", file, "--dir", "run", "--set", "spec.rounds=2", cwd=tmp_path)
    assert not mark.exists()
    succeed("resume", "run", "--set", "spec.rounds=3", cwd=tmp_path)
    assert Folder(tmp_path / "run").digests() == Folder(tmp_path / "calm").digests()


class StoredState:
    """A state in a node's folder, whose file a test may replace."""

    def __init__(self, folder):
        self._files = TensorFiles(folder)
        self._files.begin(1, ())
        self.tensors = [(torch.arange(1 << 16) % 7).to(dtype) for dtype in TYPES]
        self._stored = self._files.dumps({"tensors": self.tensors}, is_stored=True)
        (self.file,) = folder.iterdir()

    def replace(self, content, *, is_zip):
        torch.save(content, self.file, _use_new_zipfile_serialization=is_zip)

    def load(self):
        return self._files.loads(*self._stored, Move(None, None))["tensors"]


formats = pytest.mark.parametrize("is_zip", [True, False], ids=["zip", "as of 0.6.0"])


@formats
def test_both_formats_give_every_type_back(tmp_path, is_zip):
    state = StoredState(tmp_path)
    state.replace(state.tensors, is_zip=is_zip)
    for found, expected in zip(state.load(), state.tensors, strict=True):
        assert found.dtype == expected.dtype
        assert torch.equal(found.view(torch.uint8), expected.view(torch.uint8))


@formats
def test_only_other_values_are_called_damage(tmp_path, is_zip):
    state = StoredState(tmp_path)
    state.replace([state.tensors[0] + 1, *state.tensors[1:]], is_zip=is_zip)
    with pytest.raises(TensorsLostError, match="is damaged"):
        state.load()
    os.truncate(state.file, 1000)
    with pytest.raises(TensorsLostError, match=r"PyTorch 2\..* cannot read .* \(\w+Error") as caught:
        state.load()
    assert "damaged" not in str(caught.value)


@formats
def test_a_file_runs_no_code(tmp_path, is_zip):
    class MakesFolder:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "made"),)

    state = StoredState(tmp_path)
    state.replace([MakesFolder()], is_zip=is_zip)
    with pytest.raises(TensorsLostError, match="UnpicklingError"):
        state.load()
    state.file.write_bytes(pickle.dumps(MakesFolder()))  # in place of the format's first pickle
    with pytest.raises(TensorsLostError, match="UnpicklingError"):
        state.load()
    assert not (tmp_path / "made").exists()
