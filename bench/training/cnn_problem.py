"""Images and initial weights that both networks of `gpu_networks` train on."""

from typing import Final

import numpy as np
import numpy.typing as npt

SIDE: Final = 28
LEARNING_RATE: Final = 0.01
SEED: Final = 3

Floats = npt.NDArray[np.float32]
Integers = npt.NDArray[np.int64]


def problem(images: int) -> tuple[Floats, Integers]:
    """Generate images ``(n, 28, 28, 1)`` and labels. Each class is a noisy blob at a distinct position."""
    generator = np.random.default_rng(SEED)
    labels = generator.integers(0, 10, size=images)
    pixels = generator.random((images, SIDE, SIDE, 1), dtype=np.float32) * np.float32(0.5)
    for image, label in enumerate(labels):
        row, column = 4 + 12 * (label // 5), 2 + 5 * (label % 5)
        pixels[image, row : row + 8, column : column + 4] += np.float32(0.5)
    return pixels, labels


def initial(side: int) -> dict[str, Floats]:
    """Return weights initialized and named as in `fedjob_client._models.cnn`."""
    generator = np.random.default_rng(SEED + 1)
    shapes = ((5, 5, 1, 32), (5, 5, 32, 64), ((side // 4) ** 2 * 64, 512), (512, 10))
    params = {}
    for layer, shape in enumerate(shapes, start=1):
        bound = np.sqrt(6 / np.prod(shape[:-1]))
        params[f"w{layer}"] = generator.uniform(-bound, bound, size=shape).astype(np.float32)
        params[f"b{layer}"] = np.zeros(shape[-1], dtype=np.float32)
    return params
