"""Turn a manifest into YAML with comments, for ``fedjob init`` and `Job.to_yaml`.

Names and values come from the user's files. They are quoted wherever a reader of YAML could take them for a number or a
boolean, and their control characters cannot end a comment.
"""

import re
import textwrap
from collections.abc import Iterable, Mapping
from typing import Any, Final

import yaml

from fedjob_protocol._storage.yaml_files import read_documents
from fedjob_protocol.wire import printable

WIDTH: Final = 120


class _Dumper(yaml.SafeDumper):
    """Quotes by the rules of kubectl, for which ``y`` and ``1e3`` are not text."""


def _represent_text(dumper: yaml.SafeDumper, value: str) -> yaml.ScalarNode:
    # A word needs no quotes if it is read back as the same text.
    is_plain = re.fullmatch(r"[A-Za-z][\w./-]*", value) and read_documents(value) == [value]
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style=None if is_plain else '"')


_Dumper.add_representer(str, _represent_text)


def manifest_text(document: Mapping[str, Any], above: Iterable[str], below: Iterable[str]) -> str:
    """Return a document as YAML between two comments."""
    body = yaml.dump(
        document, Dumper=_Dumper, default_flow_style=None, sort_keys=False, allow_unicode=True, width=WIDTH
    )
    return f"{_comment(above)}{body}\n{_comment(below)}"


def _comment(lines: Iterable[str]) -> str:
    wrapper = textwrap.TextWrapper(WIDTH, initial_indent="# ", subsequent_indent="#   ", break_on_hyphens=False)
    return "".join(f"{wrapper.fill(printable(line))}\n" for line in lines)
