"""The reference of all that a site can send, from the outputs that the engine and the workloads declare."""

import re
from typing import Final

from fedjob_protocol._policy.what_leaves import all_outputs
from generator.markdown import page, table

_SIBLING_LINK: Final = re.compile(r"\]\((?=[\w-]+\.md)")


def outputs() -> str:
    """Return the page."""
    blocks = []
    for group in all_outputs():
        blocks.append(f"## {group.title}")
        if group.introduction:
            blocks.append(group.introduction)
        rows = [(output.name, output.content, output.limits) for output in group.outputs]
        blocks.append(table((group.name_heading, "content", "limits"), rows))
    return page(
        "Site outputs",
        "This page lists all that a site's client can send, with the [policy keys](policy.md) that limit it. "
        "`fedjob-client show` prints the part that applies to one job. [What leaves a "
        "site](../consortium/what-leaves.md) gives an overview, and explains the risks that remain.",
        *map(_relinked, blocks),
    )


def _relinked(text: str) -> str:
    """Adjust the links of a declaration, which are relative to ``docs/consortium``."""
    return _SIBLING_LINK.sub("](../consortium/", text)
