"""The network of `fedjob_client._models.cnn` in plain PyTorch."""

import numpy as np
import torch


class Cnn(torch.nn.Module):
    """The network described by McMahan et al."""

    def __init__(self, side: int) -> None:
        super().__init__()
        self.first = torch.nn.Conv2d(1, 32, 5, padding=2)
        self.second = torch.nn.Conv2d(32, 64, 5, padding=2)
        self.hidden = torch.nn.Linear((side // 4) ** 2 * 64, 512)
        self.last = torch.nn.Linear(512, 10)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Return scores ``(n, 10)``."""
        x = torch.nn.functional.max_pool2d(torch.relu(self.first(x)), 2)
        x = torch.nn.functional.max_pool2d(torch.relu(self.second(x)), 2)
        return self.last(torch.relu(self.hidden(x.flatten(1))))


def load(net: Cnn, params: dict[str, np.ndarray], side: int) -> None:
    """Load our weights into the network, in PyTorch's axis order."""
    flat = params["w3"].reshape(side // 4, side // 4, 64, 512).transpose(3, 2, 0, 1).reshape(512, -1)
    state = {
        "first.weight": params["w1"].transpose(3, 2, 0, 1),
        "first.bias": params["b1"],
        "second.weight": params["w2"].transpose(3, 2, 0, 1),
        "second.bias": params["b2"],
        "hidden.weight": flat,
        "hidden.bias": params["b3"],
        "last.weight": params["w4"].T,
        "last.bias": params["b4"],
    }
    net.load_state_dict({name: torch.from_numpy(array.copy()) for name, array in state.items()})
