"""The data set ``digits``: 1,797 handwritten digits of 8 x 8 pixels, part of this package.

Source: E. Alpaydin, C. Kaynak, "Optical Recognition of Handwritten Digits", UCI Machine Learning Repository, 1998,
https://doi.org/10.24432/C50P49, CC BY 4.0; the test part, in its order. Pixels 0 to 16 are divided by 16. The 360
held-out examples are the same in every job.
"""

from pathlib import Path
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array, Source, Split, random_generator
from fedjob_protocol.declaration import built_in

FILE: Final = Path(__file__).with_name("digits.npz")
HELD_OUT: Final = 360
"""About every fifth example."""
SPLIT_SEED: Final = 1998


@built_in("digits")
def digits(*_: object) -> Source:
    """Load 1,797 handwritten digits of 8 by 8 pixels, which come with fedjob. Of these, 360 are held out."""

    def part(rows: slice) -> Split:
        pixels, labels = read_digits()
        chosen = np.sort(random_generator(SPLIT_SEED).permutation(len(labels))[rows])
        return Split(x=pixels[chosen], y=labels[chosen], image=(8, 8, 1))

    return Source(
        train=lambda: part(slice(HELD_OUT, None)),
        test=lambda: part(slice(HELD_OUT)),
        count_classes=lambda: 10,
        scale=16,
    )


def read_digits() -> tuple[Array, Array]:
    """Return all pixels, ``(1797, 64)`` in uint8, and labels, ``(1797,)`` in int64."""
    with np.load(FILE, allow_pickle=False) as arrays:
        return arrays["pixels"], arrays["labels"].astype(np.int64)
