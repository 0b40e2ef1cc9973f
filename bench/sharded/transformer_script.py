"""Trains a transformer with FSDP2 and AdamW, in a job or under torchrun, and writes each rank's figures as JSON.

Its arguments are the folder for those, the width, the layers, the tokens and the rounds.
"""

import json
import os
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.checkpoint.state_dict import StateDictOptions, get_model_state_dict, set_model_state_dict
from torch.distributed.fsdp import fully_shard
from torch.distributed.tensor import distribute_tensor

from bench.harness.machine import status_bytes
from fedjob_client import script

LENGTH: Final = 8
HEADS: Final = 8


class Transformer(nn.Module):
    """A language model of PyTorch's own layers."""

    def __init__(self, width: int, layers: int, tokens: int) -> None:
        super().__init__()
        self.embedding = nn.Embedding(tokens, width)
        blocks = (nn.TransformerEncoderLayer(width, HEADS, 4 * width, dropout=0) for _ in range(layers))
        self.blocks = nn.Sequential(*blocks)
        self.output = nn.Linear(width, tokens, bias=False)

    def forward(self, text: torch.Tensor) -> torch.Tensor:
        """Return the loss of predicting each next token."""
        hidden = self.embedding(text[:-1])
        mask = nn.Transformer.generate_square_subsequent_mask(len(hidden))
        for block in self.blocks:
            hidden = block(hidden, mask)
        return nn.functional.cross_entropy(self.output(hidden), text[1:])


def sharded(width: int, layers: int, tokens: int) -> Transformer:
    """Return a model that no rank has held whole."""
    with torch.device("meta"):
        model = Transformer(width, layers, tokens)
    mesh = dist.init_device_mesh("cpu", (dist.get_world_size(),))
    for part in (model.embedding, *model.blocks, model.output, model):
        fully_shard(part, mesh=mesh)
    model.to_empty(device="cpu")
    torch.manual_seed(dist.get_rank())
    for parameter in model.parameters():
        nn.init.normal_(parameter.detach().to_local(), std=0.02)
    return model


def move_state_dict(model: Any) -> None:
    """Gather the whole model on rank 0, and scatter it again, as PyTorch's manual does."""
    whole = get_model_state_dict(model, options=StateDictOptions(full_state_dict=True, cpu_offload=True))
    set_model_state_dict(model, whole, options=StateDictOptions(full_state_dict=True, broadcast_from_rank0=True))


def move_tensors(model: Any) -> None:
    """Gather and scatter one tensor at a time."""
    for parameter in model.parameters():
        shard = parameter.detach()
        shard.copy_(distribute_tensor(shard.full_tensor(), shard.device_mesh, shard.placements))


def together() -> float:
    """Wait for all ranks, and return the time."""
    dist.barrier()
    return time.perf_counter()


def timed(move: Callable[[Any], None], model: Any) -> float:
    began = together()
    move(model)
    return together() - began


def train(folder: Path, width: int, layers: int, tokens: int, rounds: int) -> None:
    parent_at_start = status_bytes(os.getppid(), "VmHWM")
    dist.init_process_group("gloo")
    model = sharded(width, layers, tokens)
    optimizer = torch.optim.AdamW(model.parameters(), 1e-3)
    trainings = []
    figures: dict[str, Any] = {
        "modelBytes": sum(4 * parameter.numel() for parameter in model.parameters()),
        "largestBytes": max(4 * parameter.numel() for parameter in model.parameters()),
    }
    file = folder / f"rank-{dist.get_rank()}.json"
    for epoch in script.rounds(model, keep=[optimizer], alone=rounds):
        began = together()
        loss = model(torch.randint(tokens, (LENGTH + 1,)))
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        trainings.append((began, together()))
        epoch.report(num_examples=1)
        figures |= {"trainings": trainings, "peak": status_bytes(os.getpid(), "VmHWM")}
        figures["parentGrowth"] = status_bytes(os.getppid(), "VmHWM") - parent_at_start
        file.write_text(json.dumps(figures), encoding="utf-8")  # a job ends the script within this loop
    for name, move in (("stateDict", move_state_dict), ("tensors", move_tensors)):
        figures[name] = [timed(move, model) for _ in range(rounds - 1)]
    file.write_text(json.dumps(figures), encoding="utf-8")
    dist.destroy_process_group()


if __name__ == "__main__":
    train(Path(sys.argv[1]), *map(int, sys.argv[2:]))
