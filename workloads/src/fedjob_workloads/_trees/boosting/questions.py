"""The five queries of boosted trees: how the aggregator writes each, and how a site reads and checks it.

A `Query` is the engine's message: named arrays, the shape of the answer, and a description for the site's audit log.
A *question* is its typed form. The coordinator may write anything, and the compiled kernels check no index, so a site
computes only with what `read` returns.

Before the first tree, `Classes`, or `Magnitudes` and `Labels`, give the base margin. `Ranges` give the edges that
divide numbers into bins. After that, `Histograms` grow each level of each tree.
"""

import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Final, Self, TypeAlias

import numpy as np

from fedjob_protocol.algorithms import AlgorithmError, Query
from fedjob_workloads._trees.boosting.arrays import WORD, Array, words_for
from fedjob_workloads._trees.boosting.bins import Bins, Split, bins_of_forest
from fedjob_workloads._trees.boosting.forest import Forest, are_edges
from fedjob_workloads._trees.boosting.units import MAGNITUDES, MAX_ROW_BITS, Units
from fedjob_workloads._trees.parameters import TreeParameters

MAX_VALUES: Final = 1 << 22
"""The most integers in one answer. While a tree grows, the aggregator holds one answer for each level."""
MAX_ASKED: Final = 4096
"""The most nodes in one query."""
PARTS: Final = 16
"""The number of parts into which `Ranges` divides each range: one for each hexadecimal digit."""
SHIFTS: Final = range(28, -1, -4)
"""The positions of the eight hexadecimal digits of a float32, from the highest."""

NodeId: TypeAlias = tuple[int, int]
"""An output, and a node of its tree. The root is 1, and the children of ``n`` are ``2n`` and ``2n + 1``."""


def most_ranges(parameters: TreeParameters) -> int:
    """Return how many ranges of one column a query may have."""
    return 2 * parameters.bins


class _Reader:
    """Reads the arrays of a query, and refuses those with a wrong shape or with values out of range."""

    def __init__(self, query: Query, forest: Forest, parameters: TreeParameters) -> None:
        self.arrays = query.arrays
        self.forest = forest
        self.parameters = parameters
        self.is_first_round = not forest.rounds

    def numbers(self, name: str, shape: tuple[int, ...]) -> Array:
        """Return an array; -1 in its shape stands for any size."""
        require(name in self.arrays, f"it lacks {name}")
        values = np.asarray(self.arrays[name], dtype=np.float64)
        fault = f"{name} is malformed"
        require(values.ndim == len(shape), fault)
        require(all(wanted in (-1, size) for wanted, size in zip(shape, values.shape, strict=True)), fault)
        require(np.isfinite(values).all(), fault)
        return values

    def integers(self, name: str, shape: tuple[int, ...], low: Any, high: Any) -> Array:
        """Return an array of whole numbers. The limits are inclusive, and may differ along its last axis."""
        values = self.numbers(name, shape)
        is_valid = (low <= values) & (values <= high) & (np.rint(values) == values)
        require(is_valid.all(), f"{name} is out of range")
        return values.astype(np.int64)

    def integer(self, name: str, low: int, high: int) -> int:
        value = np.asarray(self.arrays.get(name, ())).tolist()  # a float only if the array has no axis
        require(isinstance(value, float) and value.is_integer() and low <= value <= high, f"{name} is out of range")
        return int(value)

    def magnitude(self) -> int:
        return self.integer("magnitude", MAGNITUDES[0], MAGNITUDES[-1])

    def base_margin(self) -> Array:
        """Return the forest's base margin. In round 1 it has none yet, so the query brings it."""
        if self.is_first_round:
            return self.numbers("base_margin", (self.forest.outputs,))
        return self.forest.base_margin


@dataclass(frozen=True)
class Classes:
    """Asks for the rows of each class."""

    about: ClassVar = "the number of training rows in each class"
    classes: int

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of the answer."""
        return (self.classes,)

    def query(self) -> Query:
        """Write the question as a query."""
        return _query(self, {})

    @classmethod
    def read(cls, reader: _Reader) -> Self:
        """Read the question from a query, and refuse it unless the job's trees can need it."""
        classes = reader.forest.class_count
        require(classes > 0 and reader.is_first_round, "classes are counted before their first tree")
        return cls(classes)


@dataclass(frozen=True)
class Magnitudes:
    """Asks for the number of rows by the *magnitude* of their error, which is a power of two above it."""

    about: ClassVar = "the number of training rows by the size of their label or its error, in steps of a factor of 16"
    base_margin: Array

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of the answer."""
        return (len(MAGNITUDES),)

    def query(self) -> Query:
        """Write the question as a query."""
        return _query(self, {"base_margin": self.base_margin})

    @classmethod
    def read(cls, reader: _Reader) -> Self:
        """Read the question from a query, and refuse it unless the job's trees can need it."""
        require(reader.forest.predicts_number, "the label is no number")
        return cls(reader.base_margin())


@dataclass(frozen=True)
class Labels:
    """Asks for the sum of the labels, as a multiple of ``2 ** (magnitude - 62)`` in a high and a low part."""

    about: ClassVar = "the sum of the labels of the training rows"
    magnitude: int

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of the answer."""
        return (2,)

    def query(self) -> Query:
        """Write the question as a query."""
        return _query(self, {"magnitude": self.magnitude})

    @classmethod
    def read(cls, reader: _Reader) -> Self:
        """Read the question from a query, and refuse it unless the job's trees can need it."""
        require(reader.forest.predicts_number and reader.is_first_round, "numbers are added before their first tree")
        return cls(reader.magnitude())


@dataclass(frozen=True)
class Ranges:
    """Asks for the rows in the 16 parts of some ranges. A range is a column's values whose bits have one prefix."""

    about: ClassVar = "the number of training rows in intervals of each column of numbers, for the edges of its bins"
    shift: int
    """The position of the four bits that follow the prefixes, and that tell the parts apart."""
    columns: Array
    prefixes: Array

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of the answer."""
        return (len(self.columns), PARTS)

    def query(self) -> Query:
        """Write the question as a query."""
        return _query(self, vars(self))

    @classmethod
    def read(cls, reader: _Reader) -> Self:
        """Read the question from a query, and refuse it unless the job's trees can need it."""
        levels = reader.forest.levels
        shift = reader.integer("shift", 0, SHIFTS[0])
        columns = reader.integers("columns", shape=(-1,), low=0, high=len(levels) - 1)
        require(reader.is_first_round, "the bins already have their edges")
        require(shift in SHIFTS and not levels[columns].any(), "its intervals are not those of numbers")
        require((np.diff(columns) >= 0).all(), "its columns are not in order")
        require(np.bincount(columns).max(initial=0) <= most_ranges(reader.parameters), "it has too many intervals")
        prefix_bits = SHIFTS[0] - shift
        prefixes = reader.integers("prefixes", columns.shape, low=0, high=(1 << prefix_bits) - 1)
        return cls(shift, columns, prefixes)


@dataclass(frozen=True, kw_only=True)
class Histograms:
    """Asks for the sums of some nodes in each bin. A last pair counts all rows, and those with too large a gradient."""

    about: ClassVar = (
        "for some nodes of the next tree, in each bin of each column: the number of training rows, and the sums of "
        "their gradients and curvatures"
    )
    units: Units
    bins: Bins
    base_margin: Array
    is_first: bool
    """True if the state has no tree yet, so that bins and base margin travel with the query."""
    splits: Mapping[NodeId, Split]
    """The splits above the nodes, each after its parent."""
    nodes: list[NodeId]

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape of the answer."""
        return (len(self.nodes) * self.bins.cells + 1, 2)

    def query(self) -> Query:
        """Write the question as a query."""
        splits = [(*node_id, split.column, split.cut, split.missing_go_left) for node_id, split in self.splits.items()]
        words = [word for split in self.splits.values() for word in split.words]
        arrays: dict[str, Any] = {
            "row_bits": self.units.row_bits,
            "magnitude": self.units.magnitude,
            "nodes": np.array(self.nodes, np.float64).reshape(-1, 2),
            "splits": np.array(splits, np.float64).reshape(-1, 5),
            "sets": np.array(words, np.float64),
        }
        if self.is_first:
            arrays |= {"base_margin": self.base_margin, "edge_counts": self.bins.edge_counts, "edges": self.bins.edges}
        return _query(self, arrays)

    @classmethod
    def read(cls, reader: _Reader) -> Self:
        """Read the question from a query, and refuse it unless the job's trees can need it."""
        forest = reader.forest
        bins = _read_bins(reader)
        last_node = (1 << reader.parameters.depth) - 1  # deeper nodes are leaves, which need no histogram
        last = (forest.outputs - 1, last_node)
        splits = _read_splits(reader, bins, last)
        node_ids = reader.integers("nodes", shape=(-1, 2), low=(0, 1), high=last)
        nodes = [(output, node) for output, node in node_ids.tolist()]
        require(len(nodes) <= MAX_ASKED and len({*nodes}) == len(nodes), "it has too many nodes")
        require(all(_is_attached(node_id, splits) for node_id in nodes), "a node has no parent")
        units = Units(forest.class_count, reader.integer("row_bits", 1, MAX_ROW_BITS), reader.magnitude())
        base_margin = reader.base_margin()
        return cls(
            units=units, bins=bins, base_margin=base_margin, is_first=reader.is_first_round, splits=splits, nodes=nodes
        )


Question: TypeAlias = Classes | Magnitudes | Labels | Ranges | Histograms
_KINDS: Final[tuple[type[Question], ...]] = (Classes, Magnitudes, Labels, Ranges, Histograms)


def read(query: Query, forest: Forest, parameters: TreeParameters) -> Question:
    """Return what a query asks; raise `AlgorithmError` unless the job's trees could need it."""
    reader = _Reader(query, forest, parameters)
    kind = _KINDS[reader.integer("kind", low=0, high=len(_KINDS) - 1)]
    question = kind.read(reader)
    require(question.shape == query.shape and 0 < math.prod(question.shape) <= MAX_VALUES, "it has the wrong shape")
    require(question.about == query.about, "its description is not ours")  # which the audit log quotes
    return question


def require(condition: Any, fault: str) -> None:
    """Refuse a query unless something is true."""
    if not condition:
        remedy = "check that all programs of the job have the same version"
        raise AlgorithmError(f"the site refuses a query that the job's trees cannot need: {fault}; {remedy}")


def _query(question: Question, arrays: Mapping[str, Any]) -> Query:
    return Query(question.shape, {"kind": _KINDS.index(type(question)), **arrays}, about=question.about)


def _read_bins(reader: _Reader) -> Bins:
    forest = reader.forest
    most_edges = reader.parameters.bins - 1
    if not reader.is_first_round:
        require(forest.edge_counts.max() <= most_edges, "the model has more bins than the job")
        return bins_of_forest(forest)
    counts = reader.integers("edge_counts", forest.levels.shape, 0, most_edges)
    with np.errstate(over="ignore"):
        edges = reader.numbers("edges", (-1,)).astype(np.float32)
    require(np.isfinite(edges).all() and are_edges(edges, counts, forest.levels), "its edges are not in order")
    return Bins(forest.levels, counts, edges)


def _read_splits(reader: _Reader, bins: Bins, last: NodeId) -> dict[NodeId, Split]:
    """Read the splits, given the highest output and node that may be asked for."""
    last_output, last_node = last
    # A row has the output, the node, the column, the first bin that goes right, and 1 if missing values go left.
    lowest = (0, 1, 0, 0, 0)
    highest = (last_output, last_node // 2, len(bins.levels) - 1, 254, 1)
    rows = reader.integers("splits", (-1, 5), lowest, highest)
    columns = rows[:, 2]
    cuts = rows[:, 3]
    require((cuts <= bins.edge_counts[columns]).all(), "a split has no edge")
    lengths = words_for(bins.levels[columns])
    words = reader.integers("sets", shape=(int(lengths.sum()),), low=0, high=(1 << WORD) - 1).tolist()

    splits: dict[NodeId, Split] = {}
    begin = 0
    for row, end in zip(rows.tolist(), lengths.cumsum().tolist(), strict=True):
        output, node, column, cut, missing_go_left = row
        node_id = (output, node)
        require(node_id not in splits and _is_attached(node_id, splits), "its splits are no tree")
        splits[node_id] = Split(column, cut, bool(missing_go_left), tuple(words[begin:end]))
        begin = end
    return splits


def _is_attached(node_id: NodeId, splits: Mapping[NodeId, Split]) -> bool:
    """Return whether a node is a root, or a child of one of the splits."""
    output, node = node_id
    return node == 1 or (output, node // 2) in splits
