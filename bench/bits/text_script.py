"""A site's script: a worker of DiLoCo that trains a small transformer to predict the next token.

The arguments are the folder with the sites' tokens, the seed, and the size of the vocabulary. Tokens are numbered by
falling frequency, for the adaptive softmax. That gives the exact loss over the whole vocabulary at a fraction of the
time, and has rarely updated rows as the embedding has.
"""

import sys
from pathlib import Path
from typing import Any, Final

import numpy as np
import torch
from torch import nn

from fedjob_client import script

CONTEXT: Final = 32
WIDTH: Final = 64
BATCH_WINDOWS: Final = 16
INNER_STEPS: Final = 20


class Transformer(nn.Module):
    """A decoder with two layers."""

    def __init__(self, vocabulary: int) -> None:
        super().__init__()
        self.tokens = nn.Embedding(vocabulary, WIDTH)
        self.positions = nn.Embedding(CONTEXT, WIDTH)
        nn.init.normal_(self.tokens.weight, std=0.02)
        nn.init.normal_(self.positions.weight, std=0.02)
        options = {"dropout": 0.0, "batch_first": True, "norm_first": True, "bias": False}
        self.layers = nn.ModuleList(nn.TransformerEncoderLayer(WIDTH, 2, 2 * WIDTH, **options) for _ in range(2))
        self.norm = nn.LayerNorm(WIDTH)
        self.head = nn.AdaptiveLogSoftmaxWithLoss(WIDTH, vocabulary, [1000, 6000], div_value=2, head_bias=True)

    def forward(self, windows: Any) -> Any:
        """Return the loss of predicting each token of the windows from those before it."""
        mask = nn.Transformer.generate_square_subsequent_mask(CONTEXT)
        hidden = self.tokens(windows[:, :-1]) + self.positions.weight
        for layer in self.layers:
            hidden = layer(hidden, mask, is_causal=True)
        return self.head(self.norm(hidden).flatten(0, 1), windows[:, 1:].flatten()).loss


def _take_part(folder: Path, seed: int, vocabulary: int) -> None:
    with np.load(folder / f"site-{script.context().index}.npz") as site:
        training = torch.from_numpy(site["training"]).unfold(0, CONTEXT + 1, 1)
        validation = torch.from_numpy(site["validation"]).unfold(0, CONTEXT + 1, CONTEXT)
    torch.manual_seed(seed)
    model = Transformer(vocabulary)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.003, weight_decay=0.1, fused=True)
    warm_up = torch.optim.lr_scheduler.LinearLR(optimizer, start_factor=0.1, total_iters=INNER_STEPS)

    @torch.no_grad()
    def validate() -> dict[str, float]:
        total = sum(model(batch).item() * len(batch) for batch in validation.split(BATCH_WINDOWS))
        return {"loss": total / len(validation), "num_examples": len(validation)}

    for outer in script.rounds(model, keep=[optimizer, warm_up], evaluate=validate):
        for _ in range(INNER_STEPS):
            optimizer.zero_grad(set_to_none=True)
            model(training[torch.randint(len(training), (BATCH_WINDOWS,))]).backward()
            optimizer.step()
            warm_up.step()
        outer.report(num_examples=len(training))


if __name__ == "__main__":
    _take_part(Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]))
