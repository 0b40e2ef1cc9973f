"""The tables of ``docs/consortium/what-leaves.md``, from the outputs that the engine and the workloads declare."""

import textwrap
from pathlib import Path
from typing import Final

from fedjob_protocol._policy.what_leaves import all_outputs
from generator.markdown import table

PAGE: Final = Path(__file__).resolve().parents[1] / "consortium/what-leaves.md"
BEGIN: Final = "<!-- The rest is made by `make generate` from fedjob_protocol._policy.what_leaves. -->"


def what_leaves() -> str:
    """Return the page, with its tables up to date; its introduction is written by hand."""
    introduction, _, _ = PAGE.read_text(encoding="utf-8").partition(BEGIN)
    blocks = [introduction + BEGIN]
    for group in all_outputs():
        blocks.append(f"## {group.title}")
        if group.introduction:
            blocks.append(textwrap.fill(group.introduction, 130, break_on_hyphens=False, break_long_words=False))
        rows = [(output.name, output.content, output.limits) for output in group.outputs]
        blocks.append(table((group.name_heading, "content", "limits"), rows))
    return "\n\n".join(blocks) + "\n"
