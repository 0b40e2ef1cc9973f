"""A PyTorch script of several ranks, with AdamW and a schedule: under DDP, or with `--shard` under FSDP2."""

import sys

import torch
import torch.distributed as dist
from torch import nn

from fedjob_client import script


class Offset(nn.Module):
    def __init__(self):
        super().__init__()
        self.table = nn.Parameter(torch.zeros(50_000, 3))

    def forward(self, batch):
        return batch + self.table[: len(batch)]


dist.init_process_group("gloo")
torch.manual_seed(0)
model = nn.Sequential(nn.Linear(3, 6), nn.Tanh(), nn.Linear(6, 2))
if "--wide" in sys.argv:  # only a large state gets files of its own; these zeros compress well
    model.insert(0, Offset())
if "--shard" in sys.argv:
    from torch.distributed.fsdp import fully_shard

    mesh = dist.init_device_mesh("cpu", (dist.get_world_size(),))
    for part in (model[0], model):
        fully_shard(part, mesh=mesh)
else:
    model = nn.parallel.DistributedDataParallel(model)
optimizer = torch.optim.AdamW(model.parameters(), lr=0.05)
schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max=6)
inputs = torch.cos(torch.arange(72.0) * (1 + dist.get_rank())).reshape(24, 3)
targets = inputs @ torch.tensor([[2.0, 1.0], [-3.0, 0.0], [4.0, -1.0]]) + 5

for epoch in script.rounds(model, keep=[optimizer, schedule]):
    for batch, wanted in zip(inputs.split(8), targets.split(8), strict=True):
        optimizer.zero_grad()
        loss = nn.functional.mse_loss(model(batch), wanted)
        loss.backward()
        optimizer.step()
    schedule.step()
    epoch.report(num_examples=len(inputs), metrics={"loss": loss})
