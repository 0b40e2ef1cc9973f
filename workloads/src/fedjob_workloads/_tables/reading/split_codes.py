"""Recognise a split that a column states in codes. Their meaning is a guess, so the user has to confirm it.

For example, a column ``is_test`` with 0 and 1 probably marks the rows that must not be trained on. The job does not act
on that guess. It is refused with the options that recode the column to the sides ``train`` and ``test``. A
column's *title* is its key without separators: ``istest``.
"""

import json
import re
import shlex
from collections import Counter
from collections.abc import Iterable
from typing import Final

from fedjob_protocol._tables.keys import GAPS, value_key

CODED_AT_MEMBER: Final = (
    "a column seems to mark test rows with codes, but any row may be trained on; in the site's policy, name it as "
    "split and recode it to train and test, or list it in ignore"
)
"""The refusal at a site with a policy. It names no column, since the site may withhold it."""
_SIDE: Final = "train(?:ing)?|val(?:id|idation)?|dev|test(?:ing)?|holdout|heldout"
_FLAG_TITLE: Final = re.compile(rf"(is|in|for)({_SIDE})(set|data)?|({_SIDE})(set|split)|holdout|heldout")
"""Titles such as ``istest``, where 1 means the side that is named."""
_SPLIT_TITLE: Final = re.compile(
    rf"(data|dataset)?(splits?|partition)(id|code)?|(sub)?set|(?=.*train)(({_SIDE})(or)?){{2,3}}(split|set|flag)?"
)
"""Titles such as ``split`` or ``trainvaltest``."""
_CODE: Final = re.compile(r"-?\d")


def has_split_title(key: str) -> bool:
    """Return whether a column's name says split. ``test`` or ``training`` alone may be a finding or a treatment."""
    title = _squeezed(key)
    return bool(_FLAG_TITLE.fullmatch(title) or _SPLIT_TITLE.fullmatch(title))


def guessed_sides(key: str, cells: Iterable[str]) -> dict[str, str]:
    """Return the likely side of each code in a column with `has_split_title`; nothing if it seems to be no split."""
    counts: Counter[str] = Counter()
    for cell, count in Counter(cells).items():
        counts[value_key(cell)] += count  # 1, 1.0 and yes are the code "1"
    codes = sorted(counts.keys() - {"", *GAPS})  # without missing values
    if len(codes) not in (2, 3) or not all(map(_CODE.fullmatch, codes)):
        return {}
    title = _squeezed(key)
    sides = re.findall(_SIDE, title)
    if _FLAG_TITLE.fullmatch(title):
        # If most rows have is_valid = 1, it marks correct records, and not a validation set.
        means_validity = sides == ["valid"] and counts["1"] > counts["0"]
        if codes != ["0", "1"] or means_validity:
            return {}
        other_side = "test" if "train" in title else "train"
        return {"0": other_side, "1": sides[0]}
    if len(sides) == 3:  # as in train_val_test; this site may lack one of the codes
        usual_codes = "012" if "0" in codes else "123"
        if set(codes) <= set(usual_codes):
            return dict(zip(usual_codes, sides, strict=True))
    training = max(codes, key=counts.__getitem__)  # the most frequent code
    codes.remove(training)
    held_out = ["test"] if len(codes) == 1 else ["val", "test"]
    return {training: "train", **dict(zip(codes, held_out, strict=True))}


def coded_split_problem(key: str, sides: dict[str, str]) -> str:
    """Return the refusal of such a column, with the options that make a job obey it."""
    rule = {"values": sides}
    if key.isidentifier():
        recode = f"spec.data.parameters.recode.{key}={json.dumps(rule)}"
    else:
        recode = f"spec.data.parameters.recode={json.dumps({key: rule})}"
    options = shlex.join(["--set", f"spec.data.parameters.split={key}", "--set", recode])
    problem = f"column {key!r} seems to mark training and test rows with codes, but the job may train on any row"
    remedy = f"check what each code means, and add {options}"
    return f"{problem}; {remedy}; if it is no split, list it in data.parameters.ignore"


def _squeezed(key: str) -> str:
    return re.sub(r"[ _./-]", "", key[:40])
