"""Find signs that labels are not one class for each example. No warning quotes a label, which may be rare.

A site runs these checks on the labels of its images or texts before the training. They find lists such as ``a|b``, the
words of a split, and equal examples with different labels.
"""

import re
from collections import Counter
from collections.abc import Collection, Iterator
from typing import Final

import numpy as np

from fedjob_client.data.dataset import Array
from fedjob_workloads._tables.reading.split_column import is_split_column

CONFIRM_CLASSES: Final = "if the classes are right, list them in data.parameters.classes"
_LIST_SEPARATOR: Final = re.compile(r"[|;]|', '")
_ANY_SEPARATOR: Final = re.compile(r"[|;,+/&]")
_BLANK: Final = re.compile(" ")


class Fault(str):
    """A finding among a table's warnings that refuses the job. A site's drafts and logs show it like the others."""

    __slots__ = ()


def class_doubts(classes: Collection[str]) -> Iterator[str]:
    """Yield the doubts about a site's classes, given their normalised names."""
    if _are_combinations(classes):
        problem = "some labels seem to list several classes, as in a|b, and each combination counts as another class"
        yield f"{problem}; give each example one label; {CONFIRM_CLASSES}"
    if is_split_column("", classes):
        problem = "the classes are words such as train and test, which state a split"
        yield f"{problem}; name another column in data.parameters.label; {CONFIRM_CLASSES}"


def _are_combinations(classes: Collection[str]) -> bool:
    """Return whether some labels consist of others. A comma alone, as in "carcinoma, ductal", shows nothing."""
    for separator in (_ANY_SEPARATOR, _BLANK):
        split_labels = [_parts(label, separator) for label in classes]
        if any(len(parts) > 1 and parts.issubset(classes) for parts in split_labels):  # a+b beside a and b
            return True
    occurrences = Counter(part for label in classes for part in _parts(label, _LIST_SEPARATOR))
    return any(count > 1 for count in occurrences.values())  # a|b beside a|c


def _parts(label: str, separator: re.Pattern[str]) -> set[str]:
    return {part.strip(" []'") for part in separator.split(label)} - {""}


def contradictions(keys: Array, labels: Array, tolerated_share: float) -> Iterator[str]:
    """Yield a warning if more than a share of the distinct examples have several labels, given the hash of each."""
    pairs = np.unique(np.column_stack([keys, labels.astype(np.uint64)]), axis=0)
    _, label_counts = np.unique(pairs[:, 0], return_counts=True)
    if np.mean(label_counts > 1) > tolerated_share:
        problem = "some examples are listed several times with different labels, but a classifier learns one for each"
        yield f"{problem}; keep one row for each example"
