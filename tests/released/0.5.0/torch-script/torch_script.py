"""A PyTorch script that keeps its optimizer and its schedule."""

import torch
from torch.utils.data import DataLoader, TensorDataset

from fedjob_client import script

generator = torch.Generator().manual_seed(script.context().index)
inputs = torch.randn(48, 3, generator=generator)
data = TensorDataset(inputs, inputs @ torch.tensor([[2.0], [-3.0], [4.0]]) + 5)
model = torch.nn.Linear(3, 1)
optimizer = torch.optim.Adam(model.parameters(), lr=0.2)
schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, T_max=6)

for epoch in script.rounds(model, keep=[optimizer, schedule], alone=6):
    for batch, targets in DataLoader(data, batch_size=16, shuffle=True):
        optimizer.zero_grad()
        loss = torch.nn.functional.mse_loss(model(batch), targets)
        loss.backward()
        optimizer.step()
    schedule.step()
    epoch.report(num_examples=len(data), metrics={"loss": loss})
