"""Recognise the folders of a split that have a common stem, such as ``seg_train`` and ``seg_test``.

Published sets of images often come so. Without this, the listing of an image folder would take the two for classes. A
*family* is the folders with one stem, and ``steps`` are the components of each file's path.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import Final

from fedjob_workloads._tables.reading.split_column import is_split_column, side_of

UNLABELLED: Final = frozenset({"pred", "predict", "prediction", "unlabeled", "unlabelled"})
_WORD: Final = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
"""A word of a name such as ``seg_train``, ``SegTrain`` or ``SEG-TRAIN``."""


def split_families(folders: Iterable[str]) -> list[dict[str, str]]:
    """Return the sets of folders that differ only in a word for each side of a split, with the word of each folder."""
    by_stem: defaultdict[tuple[str, str], dict[str, str]] = defaultdict(dict)
    for folder in folders:
        for match in _WORD.finditer(folder):
            word = match[0].lower()
            if side_of(word) or word in UNLABELLED:
                stem = (folder[: match.start()].lower(), folder[match.end() :].lower())
                by_stem[stem][folder] = word
    return [words for words in by_stem.values() if is_split_column("", set(words.values()) - UNLABELLED)]


def doubled_folders(steps: Iterable[list[str]], folders: Collection[str]) -> set[str]:
    """Return those of some top folders that hold only a folder of their own name, as an unpacked archive does."""
    with_other_content = {path[0] for path in steps if len(path) < 3 or path[1] != path[0]}
    return set(folders) - with_other_content
