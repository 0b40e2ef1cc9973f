"""A training script that adds a constant to square layers of PyTorch. Arguments: LAYERS WIDTH TYPE."""

import sys

import torch

from fedjob_client import script

if __name__ == "__main__":
    layers, width, dtype = sys.argv[1:]
    parts = (torch.nn.Linear(int(width), int(width), dtype=getattr(torch, dtype)) for _ in range(int(layers)))
    model = torch.nn.Sequential(*parts)
    for epoch in script.rounds(model):
        for parameter in model.parameters():
            parameter.data += 0.01 * (1 + script.context().index)
        epoch.report(num_examples=1)
