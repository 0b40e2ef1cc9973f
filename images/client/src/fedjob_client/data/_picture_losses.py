"""Measure how much of an image its conversion to 8-bit RGB loses, and word the warnings about a site's images.

For example, a scan that uses 12 of its 16 bits becomes almost black, unless the job sets a *window*: the stored values
for black and white. Each image is checked once before the training, which gives a `Conversion`. `described` sums these
up, without the name of any file.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array

FEWEST_LEVELS: Final = 32
"""Fewer grey levels count as a loss. Without a window, a scan that uses 12 of 16 bits keeps 17, and one with 14, 65."""
_SAMPLE_SIDE: Final = 256
_BULK: Final = 0.99
"""Share of the pixels that are measured, so that a marker or a hot pixel hides no loss."""
TOLERATED_SHARE: Final = 0.05
"""If at most this share of the images with more than 8 bits lose grey levels, that is a note instead of a warning.

The outer slices of a scan show little within any window.
"""


class Loss(Enum):
    """A kind of lost content, with its warning."""

    GREY_LEVELS = (
        f"some images with more than 8 bits keep fewer than {FEWEST_LEVELS} grey levels; set data.parameters.window "
        "to the stored values for black and white"
    )
    LOW_BITS = (
        "some images have several channels of 16 bits, of which only the upper 8 are read, without a window; save "
        "them with one grey channel, or scale them to 8 bits"
    )
    FRAMES = "some files have several frames or slices, of which only the first is used; save each as a file"
    TRANSPARENCY = "some transparent images lose their content on a white background; save them without transparency"


@dataclass(frozen=True, slots=True, kw_only=True)
class Conversion:
    """The result of checking one picture."""

    losses: tuple[Loss, ...] = ()
    value_range: tuple[float, float] | None = None
    """The 1st and 99th percentile of the stored values, if they have more than 8 bits."""


def sampled(pixels: Array) -> Array:
    """Return the values on an even grid of a picture's pixels."""
    height, width = pixels.shape[:2]
    return pixels[:: height // _SAMPLE_SIDE + 1, :: width // _SAMPLE_SIDE + 1].ravel()


def loses_levels(stored: Array, converted: Array) -> bool:
    """Return whether a conversion leaves few levels, and at most half of those that were stored."""
    kept = level_count(converted)
    return kept < FEWEST_LEVELS and level_count(stored) >= 2 * kept


def level_count(values: Array) -> int:
    """Count the distinct values that matter: the most common one, the background, and those of 99 % of the rest."""
    _, counts = np.unique(values, return_counts=True)
    most_common_first = np.sort(counts)[::-1]
    foreground = np.cumsum(most_common_first[1:])
    if not len(foreground):
        return 1
    foreground_levels = int(np.searchsorted(foreground, _BULK * foreground[-1])) + 1
    return 1 + foreground_levels


def bulk_range(values: Array) -> tuple[float, float]:
    """Return the lowest and the highest value without the outliers."""
    low, high = np.quantile(values, [1 - _BULK, _BULK], method="nearest")
    return float(low), float(high)


def usual_range(conversions: Sequence[Conversion]) -> str | None:
    """Describe the values of the pictures that lose grey levels, to help with the choice of a window."""
    lossy = [conversion for conversion in conversions if Loss.GREY_LEVELS in conversion.losses]
    ranges = [conversion.value_range for conversion in lossy if conversion.value_range]
    if not ranges:
        return None
    low, high = np.median(ranges, axis=0)
    return f"a typical one has values from {low:g} to {high:g}"


def described(conversions: Sequence[Conversion], *, tells_range: bool) -> tuple[list[str], list[str]]:
    """Return the notes and the warnings about the pictures of a site."""
    counts = Counter(loss for conversion in conversions for loss in conversion.losses)
    warnings = [loss.value for loss in Loss if counts[loss] and loss is not Loss.GREY_LEVELS]
    if not counts[Loss.GREY_LEVELS]:
        return [], warnings
    line = Loss.GREY_LEVELS.value
    if tells_range:
        line += f"; {usual_range(conversions)}"
    beyond_8_bits = sum(conversion.value_range is not None for conversion in conversions)
    if counts[Loss.GREY_LEVELS] <= TOLERATED_SHARE * beyond_8_bits:
        return [line], warnings
    return [], [line, *warnings]
