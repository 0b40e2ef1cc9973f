"""Whole jobs with a training script on the device."""

from tests.device.conftest import DEVICE
from tests.device.jobs import assert_learned_on_gpu, gpu_job, warnings_of
from tests.support.packings import completed
from tests.support.runs import Folder, fedjob

SCRIPT = """
import os, pathlib, signal, warnings
import torch
from torch import nn
from fedjob_client import script
from trainers import Attention

warnings.simplefilter("ignore")
device = script.context().device
examples = script.context().load_data().train
x = torch.tensor(examples.x, dtype=torch.float32, device=device)
y = torch.tensor(examples.y, device=device)
model = nn.Sequential(Attention(), nn.Dropout(0.2), nn.Linear(64, 10)).to(device)
optimizer = torch.optim.Adam(model.parameters(), 0.01)
order = pathlib.Path("FOLDER/kill")

def validate():
    return {"loss": nn.functional.cross_entropy(model(x), y), "num_examples": len(y)}

for epoch in script.rounds(model, keep=[optimizer], evaluate=validate):
    for rows in torch.randperm(len(y), device=device).split(32):
        optimizer.zero_grad()
        nn.functional.cross_entropy(model(x[rows]), y[rows]).backward()
        optimizer.step()
    if epoch.number == 2 and order.exists():
        order.unlink()
        os.kill(os.getppid(), signal.SIGKILL)
    if epoch.number == 3:  # not deterministic, but without an effect on the model
        nn.functional.adaptive_avg_pool2d(x.reshape(-1, 8, 8).clone().requires_grad_(), 3).sum().backward()
    epoch.report(num_examples=len(y))
"""


def test_a_script_keeps_its_digest_after_a_kill_and_tells_when_it_is_not_deterministic(tmp_path, witness):
    (tmp_path / "train.py").write_text(SCRIPT.replace("FOLDER", str(tmp_path)))
    file = gpu_job(tmp_path, {"trainer": "train.py", "replicas": 1}, rounds=3, training={})
    undisturbed = completed(file, "undisturbed")
    (tmp_path / "kill").touch()
    killed = completed(file, "killed")
    assert not (tmp_path / "kill").exists()
    assert witness.types() == {DEVICE}
    assert killed.digests() == undisturbed.digests()
    assert_learned_on_gpu(killed)
    assert warnings_of(killed) == ["NotDeterministic"]
    assert killed.status().warnings[0].round == 3


def test_a_script_that_leaves_its_model_on_the_cpu_fails_a_job_that_requires_the_gpu(tmp_path):
    (tmp_path / "train.py").write_text(SCRIPT.replace("device = script.context().device", 'device = "cpu"'))
    file = gpu_job(tmp_path, {"trainer": "train.py", "replicas": 1}, training={})
    ended = fedjob("run", file, "--dir", "run", cwd=tmp_path)
    status = Folder(tmp_path / "run").status()
    assert (ended.returncode != 0, status.reason, status.rounds.committed) == (True, "GpuUnavailable", 0)
    assert "the script trains its model on the CPU" in status.message


def test_a_script_may_use_the_gpu_only_for_a_part_that_it_does_not_train(tmp_path):
    frozen = 'features = torch.ones(2**20, device=script.context().device)\ndevice = "cpu"'
    (tmp_path / "train.py").write_text(SCRIPT.replace("device = script.context().device", frozen))
    run = completed(gpu_job(tmp_path, {"trainer": "train.py", "replicas": 1}, training={}), "run")
    assert run.status().rounds.committed == 2
