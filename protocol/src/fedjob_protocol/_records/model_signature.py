"""A client's assumptions about the shared tensors: the numbers of its classes, and the base that they belong to.

Updates of clients that disagree about either can be averaged, but the mean is wrong for all of them.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping
from hashlib import sha256
from math import dist, sqrt
from typing import Annotated, Final, TypeAlias

from pydantic import Field

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol.wire import MAX_MESSAGE, Answer, ClientIndex, Name, is_absent

MAX_TAGS: Final = 128
"""Most classes that a client lists one by one. They have to fit into the header of an upload."""
MAX_PREFIXES: Final = 4
MAX_CLASS_NUMBER: Final = 2**31 - 1
SKETCH_SIZE: Final = 16
SAME_TYPES_TOLERANCE: Final = 2e-4
"""Allows for the last bits, in which random or computed weights differ between processors."""
MAX_WITNESSES: Final = 32
MAX_NAMED: Final = 3
CLASSES_REMEDY: Final = (
    "use the data set images, which unites the classes, or number them from one list at all sites; if the trainer "
    "renumbers the labels itself, declare its numbers as its attribute class_to_idx, or {} if it uses no labels"
)
BASE_REMEDY: Final = (
    "the shared tensors fit only one base, so give all sites the same files, and create no frozen weights from a "
    "site's data; if they may differ, set the trainer's attribute base_digest to one constant text"
)

Hash: TypeAlias = Annotated[str, Field(pattern=r"^[0-9a-f]{4,32}$")]
Count: TypeAlias = Annotated[int, Field(ge=0, le=MAX_CLASS_NUMBER)]


class Numbering(Answer):
    """The numbers of a client's classes."""

    count: Count
    checks: tuple[Hash, ...] = Field(min_length=1, max_length=MAX_PREFIXES)
    """Checksum of the whole list, then of the list without its last class, and so on."""
    tags: tuple[tuple[Count, Hash], ...] | None = Field(default=None, max_length=MAX_TAGS, exclude_if=is_absent)
    """Each number with the hash of its name. Absent at members and in private jobs, since a name can be guessed."""


class FrozenSketch(Answer):
    """Frozen parameters, in a form that rounding to another type changes only a little."""

    layout: Hash
    """Of their shapes."""
    tensors: Count
    types: Name
    epsilon: float = Field(ge=0, le=1)
    """Of the coarsest type."""
    is_partial: bool = Field(default=False, exclude_if=is_absent)
    """True if it leaves out quantised or offloaded parameters."""
    sums: tuple[float, ...] = Field(min_length=SKETCH_SIZE, max_length=SKETCH_SIZE)
    """Of their values with random signs, after scaling each tensor to the length 1."""


class Meaning(Answer):
    """The assumptions of one client, as far as it knows them."""

    classes: Numbering | None = Field(default=None, exclude_if=is_absent)
    is_inferred: bool = Field(default=False, exclude_if=is_absent)
    """True if the user's code may renumber or ignore these classes. A difference is then a doubt, not an error."""
    has_conflict: bool = Field(default=False, exclude_if=is_absent)
    """True if the inferred classes of its own data sets contradict each other."""
    base: Hash | None = Field(default=None, exclude_if=is_absent)
    """Of the trainer's ``base_digest``."""
    frozen: FrozenSketch | None = Field(default=None, exclude_if=is_absent)


class Witness(Meaning):
    """A meaning, and the first client that has told it."""

    client: ClientIndex


def hashed(text: str, digits: int) -> str:
    """Return the beginning of a hash. It has no salt, with which each job would learn further bits."""
    return sha256(text.encode(errors="backslashreplace")).hexdigest()[:digits]


def numbering_of(classes: Mapping[str, int], *, hides_names: bool) -> Numbering:
    """Return the numbering of at least one class.

    With ``hides_names`` it has only checksums of 16 bits, each of at least two classes unless there is only one.
    """
    pairs = sorted((number, name) for name, number in classes.items())
    lengths = range(len(pairs), min(len(pairs), 2) - 1, -1)[:MAX_PREFIXES]
    has_tags = not hides_names and len(pairs) <= MAX_TAGS
    return Numbering(
        count=len(pairs),
        checks=tuple(hashed(ascii(pairs[:length]), 4 if hides_names else 16) for length in lengths),
        tags=tuple((number, hashed(name, 8)) for number, name in pairs) if has_tags else None,
    )


def clash(first: Iterable[tuple[int, Hashable]], second: Iterable[tuple[int, Hashable]]) -> int | None:
    """Return a number at which two lists of numbers and names contradict each other. Names may share a number."""
    numbers = {name: number for number, name in first}
    others = {name: number for number, name in second}
    common = numbers.keys() & others.keys()
    moved = {min(numbers[name], others[name]) for name in common if numbers[name] != others[name]}
    taken = set(numbers.values()).intersection(others.values()) - {numbers[name] for name in common}
    return min(moved | taken, default=None)


def disagreement(told: Iterable[tuple[int, Meaning]], name: Callable[[int], str]) -> str | None:
    """Return the message about clients that contradict an earlier one in ``told``; ``None`` if all agree."""
    holders: dict[Meaning, list[int]] = {}
    for client, meaning in told:
        holders.setdefault(_plain(meaning), []).append(client)
    distinct = list(holders)
    for position, earlier in enumerate(distinct[:MAX_WITNESSES]):
        for later in distinct[position + 1 :]:
            if found := _difference(earlier, later):
                sites = [shortened([*map(name, dict.fromkeys(holders[each]))], MAX_NAMED) for each in (later, earlier)]
                subject, detail = found
                when = "" if set(holders[earlier]).isdisjoint(holders[later]) else " earlier"
                return f"{subject} at {sites[0]} and{when} at {sites[1]}{detail}"[:MAX_MESSAGE]
    return None


def doubt(told: Iterable[tuple[int, Meaning]], name: Callable[[int], str]) -> str | None:
    """Return the warning about inferred classes that differ, given clients without a `disagreement`."""
    told = list(told)
    found = disagreement(((client, Meaning(classes=meaning.classes)) for client, meaning in told), name)
    if not found and (torn := dict.fromkeys(name(client) for client, meaning in told if meaning.has_conflict)):
        sites = shortened([*torn], MAX_NAMED)
        found = f"the data sets at {sites} number their classes differently, as its log shows; {CLASSES_REMEDY}"
    return found and f"unless the trainer renumbers or ignores the labels, the result is wrong: {found}"[:MAX_MESSAGE]


def witnesses(told: Iterable[tuple[int, Meaning]]) -> tuple[Witness, ...]:
    """Return the first clients with each meaning, against which later ones are compared."""
    first: dict[Meaning, int] = {}
    for client, meaning in told:
        first.setdefault(_plain(meaning), client)
    return tuple(Witness(**dict(meaning), client=client) for meaning, client in first.items())[:MAX_WITNESSES]


def _plain(meaning: Meaning) -> Meaning:
    return Meaning(**{name: getattr(meaning, name) for name in Meaning.model_fields})


def _difference(first: Meaning, second: Meaning) -> tuple[str, str] | None:
    """Return the parts of a message before and after the sites."""
    is_certain = not (first.is_inferred or second.is_inferred)
    if is_certain and first.classes and second.classes and (how := _other_classes(first.classes, second.classes)):
        return "the classes are numbered differently", f": {how}, and each client's log lists its own; {CLASSES_REMEDY}"
    if first.base and second.base and first.base != second.base:
        return "the base model differs", f": their trainers have another base_digest; {BASE_REMEDY}"
    if first.frozen and second.frozen and (how := _other_frozen(first.frozen, second.frozen)):
        return "the base model differs", f": their frozen parameters have other {how}; {BASE_REMEDY}"
    return None


def _other_classes(first: Numbering, second: Numbering) -> str | None:
    counts = f"they have {second.count} and {first.count} classes"
    if first.tags is not None and second.tags is not None:
        number = clash(first.tags, second.tags)
        return None if number is None else f"{counts}, and disagree about the number {number}"
    shorter, longer = sorted((first, second), key=lambda each: each.count)
    if (lacking := longer.count - shorter.count) >= len(longer.checks):
        return f"{counts}, too different for the checksums by which their lists are compared"
    own, other = shorter.checks[0], longer.checks[lacking]
    return None if own.startswith(other) or other.startswith(own) else f"{counts}, whose checksums differ"


def _other_frozen(first: FrozenSketch, second: FrozenSketch) -> str | None:
    if first.layout != second.layout:
        return None if first.is_partial or second.is_partial else "shapes"
    rounding = 0.0 if first.types == second.types else max(first.epsilon, second.epsilon)
    # The distance of two sketches estimates the root of the summed squares of the tensors' relative differences.
    limit = max(rounding, SAME_TYPES_TOLERANCE) * sqrt(first.tensors)
    return "values" if dist(first.sums, second.sums) > limit else None
