"""A PyTorch dataset over the data set ``images``, for the default loader of `TorchTrainer`.

It does no resizing and has no tokenizer. For images of different sizes, and for texts, its errors tell the user to
write ``make_loader``.
"""

from typing import Any

import numpy as np
import torch

from fedjob_client._datasets.examples import LazyExamples
from fedjob_client.errors import TrainerError

_OWN_LOADER = "write make_loader, and read each example of self.data.train.x and self.data.test.x there"


class Pictures(torch.utils.data.Dataset[tuple[Any, Any]]):  # type: ignore[misc,unused-ignore]
    """Images with their channels first and values from 0 to 1, as from torchvision's ``ToTensor``, read on demand."""

    def __init__(self, examples: LazyExamples, y: Any) -> None:
        self._examples = examples
        self._y = y
        self._size = None
        """The size of the first image that was read, which all others need to have."""

    def __len__(self) -> int:
        return len(self._y)

    def __getitem__(self, at: int) -> tuple[Any, Any]:
        picture = self._examples[at]
        if isinstance(picture, str | tuple | list):  # an example of the data set texts
            raise TrainerError(f"the default make_loader has no tokenizer for texts; {_OWN_LOADER}")
        self._size = self._size or picture.size
        if picture.size != self._size:
            raise TrainerError(f"the images differ in size; to resize them, {_OWN_LOADER}")
        channels_last = torch.from_numpy(np.array(picture))
        channels_first = channels_last.permute(2, 0, 1).contiguous()
        return channels_first / 255, self._y[at]
