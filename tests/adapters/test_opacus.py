"""Noise for privacy does not follow from the job's seed. In processes of their own: an import cannot be undone."""

import numpy as np

from fedjob_protocol._numerics.tensors import decode
from tests.support.runs import fedjob, manifest, write_manifest

TRAINER = """
import torch
from fedjob_client.torch import TorchTrainer

class Private(TorchTrainer):
    def make_model(self):
        return torch.nn.Linear(400, 1, bias=False)

    def fit(self, config):
        from opacus import PrivacyEngine

        torch.manual_seed(self.context.seed)
        net, optimizer, loader = PrivacyEngine().make_private(
            module=self.model,
            optimizer=torch.optim.SGD(self.model.parameters(), 1),
            data_loader=torch.utils.data.DataLoader(torch.utils.data.TensorDataset(torch.zeros(1, 400))),
            noise_multiplier=1,
            max_grad_norm=1,
        )
        for (x,) in loader:
            net(x).sum().backward()
            optimizer.step()
        net.to_standard_module()
        return 1, {}
"""


def test_two_runs_have_independent_noise_even_if_the_trainer_imports_late_and_seeds(tmp_path):
    (tmp_path / "private.py").write_text(TRAINER, encoding="utf-8")
    group = {"name": "site", "replicas": 1, "trainer": "private:Private"}
    file = write_manifest(
        tmp_path, manifest("private", rounds=1, model={"name": "own"}, clientGroups=[group], evaluation={"modes": []})
    )
    weights = []
    for name in ("first", "second"):
        done = fedjob("run", file, "--dir", name, cwd=tmp_path)
        assert done.stdout.count("the digest is not reproducible") == 1, done.stdout
        model = tmp_path / name / "aggregator/checkpoints/round-000001.safetensors"
        weights.append(decode(model.read_bytes())[0]["weight"])
    assert 1 < np.std(weights[0] - weights[1]) < 1.83  # the root of 2, give or take eight standard errors
