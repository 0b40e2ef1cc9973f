"""Find the parts of a large attribute that a step has left as the constructor made them.

A data set may hold gigabytes of cached scans beside one counter that changes. A new trainer has the scans again, so the
state needs only references to them. For that, the walk over an attribute is cut into a `Part` for each object. An
object is *unchanged* if its own values are, and all objects that it refers to.
"""

import marshal
from collections import defaultdict
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

import xxhash

LARGE_BYTES: Final = 1 << 16
"""The size from which a value is too large to be stored once for each client, or to be left as garbage."""


@dataclass(slots=True, kw_only=True)
class Part:
    """One object of an attribute."""

    item: Any
    is_in_set: bool
    """The order of a set may depend on addresses, so another process may have the object at another position."""
    digest: bytes = b""
    """The hash of its plain values; for an array, of its content."""
    size: int = 0
    """The bytes of its plain values."""
    children: list[int] = field(default_factory=list)
    """The positions of the objects that it refers to."""


def parts_of(
    objects: Sequence[Any], entries: Sequence[object], depths: Sequence[int], links: Mapping[int, int]
) -> list[Part]:
    """Cut a depth-first walk into one part for each of its objects.

    Args:
        objects: The objects, by position.
        entries: A description of each item of the walk, in plain values.
        depths: For each entry, how many items were waiting. An object's contents follow it, until fewer wait.
        links: For the index of each entry that is an object, its position.
    """
    parts: list[Part] = []
    contents: list[list[object]] = []
    enclosing: list[tuple[int, int]] = []  # depth and position
    for index, (entry, depth) in enumerate(zip(entries, depths, strict=True)):
        while enclosing and depth < enclosing[-1][0]:
            enclosing.pop()
        position = links.get(index)
        is_in_set = False
        if enclosing:
            _, owner = enclosing[-1]
            is_in_set = parts[owner].is_in_set or isinstance(objects[owner], set | frozenset)
            if position is None:
                contents[owner].append(entry)
            else:
                contents[owner].append(...)  # not the position, which shifts when an earlier object grows
                parts[owner].children.append(position)
        if position == len(parts):
            enclosing.append((depth, len(parts)))
            parts.append(Part(item=objects[len(parts)], is_in_set=is_in_set))
            contents.append([entry])
    for part, content in zip(parts, contents, strict=True):
        serialized = marshal.dumps(content, 2)
        part.digest = xxhash.xxh3_128_digest(serialized)
        part.size = len(serialized)
    return parts


def unchanged_parts(before: Sequence[Part], after: Sequence[Part], lasting: Container[int]) -> dict[int, int]:
    """Return the earlier position of each unchanged object, by its later position.

    ``lasting`` has the identities of the objects that the trainer has at both times. Each of these is compared with
    itself. Others, such as those that ``__reduce__`` creates for each walk, are compared with the one in their place.
    """
    earlier = {id(part.item): position for position, part in enumerate(before)}
    partners = {position: earlier[id(part.item)] for position, part in enumerate(after) if id(part.item) in earlier}
    taken = set(partners.values())
    changed = set()
    pending = list(partners)
    while pending:
        position = pending.pop()
        old = before[partners[position]]
        new = after[position]
        if old.digest != new.digest or old.is_in_set:
            changed.add(position)
            continue
        for old_child, child in zip(old.children, new.children, strict=True):
            is_lasting = id(before[old_child].item) in lasting or id(after[child].item) in lasting
            if not is_lasting and child not in partners and old_child not in taken:
                partners[child] = old_child
                taken.add(old_child)
                pending.append(child)
            elif partners.get(child) != old_child:
                changed.add(position)
    changed = _with_owners(changed, after)
    return {position: partner for position, partner in partners.items() if position not in changed}


def _with_owners(positions: set[int], parts: Sequence[Part]) -> set[int]:
    """Return some objects, and all from which one of them can be reached."""
    owners = defaultdict(list)
    for position, part in enumerate(parts):
        for child in part.children:
            owners[child].append(position)
    found = set(positions)
    pending = list(positions)
    while pending:
        new = set(owners[pending.pop()]) - found
        found |= new
        pending += new
    return found
