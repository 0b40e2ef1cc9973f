"""Pass a JSON document of any length to a program in its environment.

Linux starts no program with a variable above 128 KiB. A longer text is compressed, and divided among numbered
variables. The variable itself then has a *head*: an object with the number of parts.
"""

import base64
import re
import sys
import zlib
from collections.abc import Mapping
from typing import Final

MAX_BYTES: Final = 32_766 if sys.platform == "win32" else (128 << 10) - 1
"""Longest ``NAME=value``."""
PART_BYTES: Final = 30_000
_KEY: Final = "numberOfParts"
"""The only key of the head."""
_HEAD: Final = re.compile(rf'\{{"{_KEY}":(\d{{1,6}})\}}')


def as_variables(name: str, text: str) -> dict[str, str]:
    """Return the variables that carry a text; only ``name`` if the text fits into it."""
    if len(f"{name}={text}".encode()) <= MAX_BYTES:
        return {name: text}
    packed = base64.b64encode(zlib.compress(text.encode())).decode()
    parts = [packed[start : start + PART_BYTES] for start in range(0, len(packed), PART_BYTES)]
    numbered = {f"{name}_PART_{number}": part for number, part in enumerate(parts)}
    return {name: f'{{"{_KEY}":{len(parts)}}}', **numbered}


def long_variable(environment: Mapping[str, str], name: str) -> str:
    """Return the text that `as_variables` has passed; empty if there is none.

    Raises:
        ValueError: A part is missing or damaged.
    """
    text = environment.get(name, "")
    head = _HEAD.fullmatch(text)
    if head is None:
        return text
    num_parts = head[1]
    try:
        packed = "".join(environment[f"{name}_PART_{number}"] for number in range(int(num_parts)))
        return zlib.decompress(base64.b64decode(packed)).decode()
    except (KeyError, ValueError, zlib.error) as error:
        problem = f"its {num_parts} parts are incomplete or damaged ({error})"
        raise ValueError(f"{problem}; pass on all variables {name}_PART_* unchanged") from None
