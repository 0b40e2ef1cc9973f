"""Detect clients that mean different things by the tensors which they share.

One site may number its classes cat = 0 and dog = 1, and another the other way round. Or two sites fine-tune adapters on
different frozen *base* models. Their updates can be averaged, but the mean is wrong for all of them.

So each client sends a signature, `Meaning`, with hashes of its classes and of its base. Aggregator and operator compare
the signatures: `disagreement` words an error. In its arguments, ``told`` has pairs of a client's index and its
signature, and ``name`` words an index for the user. The `witnesses`
are the distinct signatures that are kept for comparison with later clients.

A *sketch* is a few sums over the frozen weights. Unlike a hash, it changes only a little if the weights are rounded.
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
    "renumbers the labels itself, declare its numbers as its attribute class_to_idx, or {} if it uses no labels; "
    "a script passes class_to_idx= to script.rounds"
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
    """The hash of the parameters' shapes."""
    tensors: Count
    types: Name
    epsilon: float = Field(ge=0, le=1)
    """The machine epsilon of the parameters' coarsest type."""
    is_partial: bool = Field(default=False, exclude_if=is_absent)
    """True if it leaves out quantised or offloaded parameters."""
    sums: tuple[float, ...] = Field(min_length=SKETCH_SIZE, max_length=SKETCH_SIZE)
    """Sums of the parameters' values with random signs, after scaling each tensor to the length 1."""


class Meaning(Answer):
    """The assumptions of one client, as far as it knows them."""

    classes: Numbering | None = Field(default=None, exclude_if=is_absent)
    base: Hash | None = Field(default=None, exclude_if=is_absent)
    """The hash of the trainer's ``base_digest``."""
    frozen: FrozenSketch | None = Field(default=None, exclude_if=is_absent)


class Witness(Meaning):
    """A meaning, and the first client that has told it."""

    client: ClientIndex


def hashed(text: str, digits: int) -> str:
    """Return the first hexadecimal digits of a hash.

    It has no salt on purpose. With a new salt, each job would learn other bits, and in the end identify the text.
    """
    return sha256(text.encode(errors="backslashreplace")).hexdigest()[:digits]


def numbering_of(classes: Mapping[str, int], *, hides_names: bool) -> Numbering:
    """Return the numbering of at least one class.

    With ``hides_names`` it has only checksums of 16 bits, each of at least two classes unless there is only one.
    """
    pairs = sorted((number, name) for name, number in classes.items())
    # Checksums of the list's prefixes let a site that lacks the last classes agree with the others.
    shortest_prefix = min(len(pairs), 2)
    lengths = range(len(pairs), shortest_prefix - 1, -1)[:MAX_PREFIXES]
    digits = 4 if hides_names else 16
    checks = tuple(hashed(ascii(pairs[:length]), digits) for length in lengths)
    tags = None
    if not hides_names and len(pairs) <= MAX_TAGS:
        tags = tuple((number, hashed(name, 8)) for number, name in pairs)
    return Numbering(count=len(pairs), checks=checks, tags=tags)


def clash(first: Iterable[tuple[int, Hashable]], second: Iterable[tuple[int, Hashable]]) -> int | None:
    """Return a number at which two lists of numbers and names contradict each other. Names may share a number."""
    first_numbers = {name: number for number, name in first}
    second_numbers = {name: number for number, name in second}
    common_names = first_numbers.keys() & second_numbers.keys()
    # One name with two numbers: cat = 0 and cat = 1.
    renumbered = {
        min(first_numbers[name], second_numbers[name])
        for name in common_names
        if first_numbers[name] != second_numbers[name]
    }
    # One number without a common name: cat = 0 and dog = 0.
    common_numbers = set(first_numbers.values()) & set(second_numbers.values())
    named_differently = common_numbers - {first_numbers[name] for name in common_names}
    return min(renumbered | named_differently, default=None)


def disagreement(told: Iterable[tuple[int, Meaning]], name: Callable[[int], str]) -> str | None:
    """Return the message about clients that contradict an earlier one in ``told``; ``None`` if all agree."""
    clients_by_meaning: dict[Meaning, list[int]] = {}
    for client, meaning in told:
        clients_by_meaning.setdefault(_plain(meaning), []).append(client)

    def sites_with(meaning: Meaning) -> str:
        clients = dict.fromkeys(clients_by_meaning[meaning])
        return shortened([name(client) for client in clients], MAX_NAMED)

    distinct = list(clients_by_meaning)
    for position, earlier in enumerate(distinct[:MAX_WITNESSES]):
        for later in distinct[position + 1 :]:
            difference = _difference(earlier, later)
            if difference is None:
                continue
            subject, detail = difference
            changed_clients = set(clients_by_meaning[earlier]) & set(clients_by_meaning[later])
            when = " earlier" if changed_clients else ""
            return f"{subject} at {sites_with(later)} and{when} at {sites_with(earlier)}{detail}"[:MAX_MESSAGE]
    return None


def witnesses(told: Iterable[tuple[int, Meaning]]) -> tuple[Witness, ...]:
    """Return the first clients with each meaning, against which later ones are compared."""
    first: dict[Meaning, int] = {}
    for client, meaning in told:
        first.setdefault(_plain(meaning), client)
    return tuple(Witness(**dict(meaning), client=client) for meaning, client in first.items())[:MAX_WITNESSES]


def _plain(meaning: Meaning) -> Meaning:
    """Drop the client of a `Witness`, so that equal signatures compare equal."""
    return Meaning(**{name: getattr(meaning, name) for name in Meaning.model_fields})


def _difference(first: Meaning, second: Meaning) -> tuple[str, str] | None:
    """Word how two signatures contradict each other, as the texts before and after the sites' names; else ``None``."""
    if first.classes and second.classes and (how := _other_classes(first.classes, second.classes)):
        detail = f": {how}, and each client's log lists its own; {CLASSES_REMEDY}"
        return "the classes are numbered differently", detail
    if first.base and second.base and first.base != second.base:
        return "the base model differs", f": their trainers have another base_digest; {BASE_REMEDY}"
    if first.frozen and second.frozen and (how := _other_frozen(first.frozen, second.frozen)):
        return "the base model differs", f": their frozen parameters have other {how}; {BASE_REMEDY}"
    return None


def _other_classes(first: Numbering, second: Numbering) -> str | None:
    """Say how two numberings contradict each other; return ``None`` if they do not."""
    counts = f"they have {second.count} and {first.count} classes"
    if first.tags is not None and second.tags is not None:
        number = clash(first.tags, second.tags)
        return None if number is None else f"{counts}, and disagree about the number {number}"
    # The shorter list has to be the beginning of the longer one. checks[n] covers a list without its last n classes.
    shorter, longer = sorted((first, second), key=lambda numbering: numbering.count)
    lacking = longer.count - shorter.count
    if lacking >= len(longer.checks):
        return f"{counts}, too different for the checksums by which their lists are compared"
    whole_check = shorter.checks[0]
    prefix_check = longer.checks[lacking]
    if whole_check.startswith(prefix_check) or prefix_check.startswith(whole_check):  # one may have fewer digits
        return None
    return f"{counts}, whose checksums differ"


def _other_frozen(first: FrozenSketch, second: FrozenSketch) -> str | None:
    """Say whether two frozen bases differ in ``shapes`` or in ``values``; return ``None`` if they may be the same."""
    if first.layout != second.layout:
        return None if first.is_partial or second.is_partial else "shapes"
    rounding = 0.0 if first.types == second.types else max(first.epsilon, second.epsilon)
    # The distance of two sketches estimates the root of the summed squares of the tensors' relative differences.
    limit = max(rounding, SAME_TYPES_TOLERANCE) * sqrt(first.tensors)
    return "values" if dist(first.sums, second.sums) > limit else None
