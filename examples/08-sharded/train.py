"""Train a small language model with FSDP2. Alone, start it with `torchrun --nproc-per-node 2 train.py`."""
# ruff: noqa: INP001

import argparse

import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.fsdp import fully_shard

from fedjob_client import script

TOKENS = 257
LENGTH = 16
BATCH = 8


class Block(nn.Module):
    """Causal attention and a feed-forward layer."""

    def __init__(self, width: int) -> None:
        super().__init__()
        self.norm = nn.RMSNorm(width)
        self.attend = nn.Linear(width, 3 * width, bias=False)
        self.mix = nn.Linear(width, width, bias=False)
        self.feed = nn.Sequential(
            nn.RMSNorm(width),
            nn.Linear(width, 4 * width, bias=False),
            nn.GELU(),
            nn.Linear(4 * width, width, bias=False),
        )

    def forward(self, hidden: torch.Tensor) -> torch.Tensor:
        """Return the next hidden states."""
        query, key, value = self.attend(self.norm(hidden)).unflatten(-1, (3, 4, -1)).permute(2, 0, 3, 1, 4)
        heads = nn.functional.scaled_dot_product_attention(query, key, value, is_causal=True)
        hidden = hidden + self.mix(heads.transpose(1, 2).flatten(2))
        return hidden + self.feed(hidden)


class Transformer(nn.Module):
    """A decoder whose output layer is its embedding."""

    def __init__(self, width: int, layers: int) -> None:
        super().__init__()
        self.embedding = nn.Embedding(TOKENS, width)
        self.blocks = nn.Sequential(*(Block(width) for _ in range(layers)))
        self.norm = nn.RMSNorm(width)
        self.output = nn.Linear(width, TOKENS, bias=False)
        self.output.weight = self.embedding.weight

    def forward(self, tokens: torch.Tensor) -> torch.Tensor:
        """Return the loss of predicting each next token."""
        logits = self.output(self.norm(self.blocks(self.embedding(tokens[:, :-1]))))
        return nn.functional.cross_entropy(logits.flatten(0, 1), tokens[:, 1:].flatten())


def batch(client: int, number: int) -> torch.Tensor:
    """Make up sequences that count upwards, in steps that differ between the clients."""
    generator = torch.Generator().manual_seed(1_000_003 * client + number)
    return (torch.randint(TOKENS, (BATCH, 1), generator=generator) + (client + 1) * torch.arange(LENGTH + 1)) % TOKENS


def main() -> None:
    """Train."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--width", type=int, default=64)
    parser.add_argument("--layers", type=int, default=2)
    parser.add_argument("--steps", type=int, default=20)
    parser.add_argument("--lr", type=float, default=0.003)
    args = parser.parse_args()

    client = script.context()
    device = client.device
    dist.init_process_group("nccl" if device.type == "cuda" else "gloo")
    rank, ranks = dist.get_rank(), dist.get_world_size()
    mesh = dist.init_device_mesh(device.type, (ranks,))

    with torch.device("meta"):  # no process ever has the whole model
        model = Transformer(args.width, args.layers)
    for part in (*model.blocks, model):
        fully_shard(part, mesh=mesh)
    model.to_empty(device=device)
    torch.manual_seed(rank)
    for parameter in model.parameters():
        shard = parameter.detach().to_local()
        shard.normal_(std=0.02) if parameter.ndim > 1 else shard.fill_(1)
    optimizer = torch.optim.AdamW(model.parameters(), args.lr, eps=1e-6)

    def loss_of(number: int) -> torch.Tensor:
        return model(batch(client.index, number)[rank::ranks].to(device))

    def evaluate() -> dict[str, float]:
        loss = loss_of(0)
        dist.all_reduce(loss)
        return {"loss": loss.item() / ranks, "num_examples": BATCH}

    for epoch in script.rounds(model, keep=[optimizer], evaluate=evaluate, alone=3):
        for step in range(1, args.steps + 1):
            loss = loss_of(epoch * args.steps + step)
            loss.backward()
            optimizer.step()
            optimizer.zero_grad()
        epoch.report(num_examples=args.steps * BATCH, metrics={"loss": loss.item()})


if __name__ == "__main__":
    main()
