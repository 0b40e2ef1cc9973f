"""Write a policy's new content into its text, and leave all other lines as their owner wrote them.

The commands that change a site's policy call `rewritten`. It finds the positions of the changed keys in PyYAML's tree
of nodes, and replaces only those parts. In YAML, a *block* has indented lines, and *flow* style is ``{a: [1, 2]}``.

ruamel.yaml does not fit. It puts a new key below the comment of the next section, formats the whole file anew, and
reads ``no`` and ``010`` differently from the policy's loader.
"""

import re
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from typing import Any, TypeAlias

import yaml
from typing_extensions import override

from fedjob_agent._policy.policy_file import PolicyLoader, parse_policy

Document: TypeAlias = dict[Any, Any]
"""The content of a policy's file."""
_Edit: TypeAlias = tuple[int, int, str]
"""Start and end of a part of the text, and its replacement."""


class _Dumper(yaml.SafeDumper):
    @override
    def ignore_aliases(self, data: Any) -> bool:
        return True

    @override
    def choose_scalar_style(self) -> str:
        """Use double quotes, which escape line breaks, and can stand within a shell's single ones."""
        needs_quotes = bool(super().choose_scalar_style())
        return '"' if needs_quotes else ""


def flow(value: Any) -> str:
    """Return a value as YAML in one line."""
    # Within a list, a scalar gets no end-of-document mark, and is quoted as flow style needs.
    text = yaml.dump(
        [value], Dumper=_Dumper, default_flow_style=True, width=sys.maxsize, allow_unicode=True, sort_keys=False
    )
    return text.strip().removeprefix("[").removesuffix("]")


def is_offer(path: Sequence[Any]) -> bool:
    """Return whether a path is ``data.NAME.offer``, the list of the columns that a data set offers."""
    return len(path) == 3 and (path[0], path[2]) == ("data", "offer")


def comments(text: str) -> list[str]:
    """Return the comments of valid YAML."""
    between_tokens = (
        text[first.end_mark.index : second.start_mark.index]
        for first, second in pairwise(yaml.scan(text, PolicyLoader))
    )
    return [comment.strip() for part in between_tokens for comment in re.findall("#[^\r\n]*", part)]


def rewritten(text: str, document: Document) -> str:
    """Return a text with this content. It keeps the comments, unless aliases or the like need a new layout."""
    newline = "\r\n" if "\r\n" in text else "\n"
    text = re.sub("\r\n?", "\n", text).removesuffix("\n") + "\n"
    with suppress(ValueError):
        root = yaml.compose(text, PolicyLoader)
        if root and _is_block(root):
            edits = list(_edits(text, root, old=parse_policy(text), new=document, path=()))
            for start, end, new in reversed(edits):  # from the end, so that earlier positions stay valid
                text = text[:start] + new + text[end:]
        if _is_same(parse_policy(text), document):
            return text.replace("\n", newline)
    # The edits have failed, or have given another content, so the whole text is written anew.
    return "".join(_lines(document, above=(), indent=0)).replace("\n", newline)


def _is_same(first: Any, second: Any) -> bool:
    """Compare in any order of keys, but tell ``true`` from 1."""
    if isinstance(first, dict) and isinstance(second, dict):
        return first.keys() == second.keys() and all(_is_same(first[key], second[key]) for key in first)
    return repr(first) == repr(second)


def _is_block(node: yaml.Node) -> bool:
    return isinstance(node, yaml.CollectionNode) and not node.flow_style and bool(node.value)


def _end(node: yaml.Node) -> int:
    """Return where a node's last value ends. A block's own end mark would include the comments after it."""
    if not _is_block(node):
        return int(node.end_mark.index)
    if isinstance(node, yaml.MappingNode):
        last_key, last_value = node.value[-1]
        return _pair_end(last_key, last_value)
    return _end(node.value[-1])


def _pair_end(key: yaml.Node, value: yaml.Node) -> int:
    """Return where a key and its value end, at the earliest after the colon.

    The empty value of a bare ``statistics:`` has no position, and an alias has the earlier one of its anchor.
    """
    after_colon = _end(key) + 1
    return max(after_colon, _end(value)) if value.end_mark else after_colon


def _next_line(text: str, end: int) -> int:
    """Return the start of the line after a part of the text that ends at ``end``."""
    return text.index("\n", end - 1) + 1


def _edits(text: str, node: yaml.Node, old: Document, new: Document, path: tuple[Any, ...]) -> Iterator[_Edit]:
    """Yield, in the order of the text, the edits that turn the mapping at ``path`` from ``old`` into ``new``."""
    first_key, _ = node.value[0]
    indent = first_key.start_mark.column
    for key_node, value_node in node.value:
        is_merge = key_node.value == "<<"  # YAML's merge key cannot be parsed alone
        key = "<<" if is_merge else parse_policy(text[key_node.start_mark.index : _end(key_node)])
        if key not in old:
            continue
        if key in new and _is_same(old[key], new[key]):
            continue
        start = key_node.start_mark.index - indent
        end = _pair_end(key_node, value_node)
        if key not in new:
            yield start, _next_line(text, end), ""
            continue
        stays_mapping = isinstance(old[key], dict) and isinstance(new[key], dict) and new[key]
        if stays_mapping and _is_block(value_node):
            yield from _edits(text, value_node, old[key], new[key], (*path, key))
        else:
            yield start, end, "".join(_lines({key: new[key]}, path, indent)).rstrip("\n")
    end = _next_line(text, _end(node))
    added = {key: value for key, value in new.items() if key not in old}
    yield end, end, "".join(_lines(added, path, indent))


def _lines(mapping: Document, above: tuple[Any, ...], indent: int) -> Iterator[str]:
    """Write the mapping at the path ``above``. Each data set gets a block, and each of its columns a line."""
    for key, value in mapping.items():
        path = (*above, key)
        start = f"{' ' * indent}{flow(key)}:"
        is_data_or_data_set = path[0] == "data" and len(path) <= 2
        needs_block = is_data_or_data_set or is_offer(path)
        if needs_block and value and isinstance(value, dict):
            yield f"{start}\n"
            yield from _lines(value, path, indent + 2)
        else:
            yield f"{start} {flow(value)}\n"
