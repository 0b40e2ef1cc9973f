"""The model of boosted trees, the forest: its tensors in a checkpoint, their validation, and its predictions.

Aggregator, sites, reports and exports all read a checkpoint with `Forest.of`.

The nodes of all trees follow each other in flat arrays. Those of one tree are in breadth-first order, so the children
of its k-th split are its nodes 2k + 1 and 2k + 2, and no array of links could form a cycle. This tree splits input 0 at
60, and then its right side by input 3 at 1.5::

    node          0    1    2    3    4
    columns       0   -1    3   -1   -1
    thresholds   60    0  1.5    0    0
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, fields, replace
from functools import cached_property
from itertools import pairwise
from typing import Any, Final, NamedTuple, Self

import numpy as np

from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._trees.boosting.arrays import WORD, Array, as_bits, offsets, words_for
from fedjob_workloads._trees.boosting.walk import LinkedTrees, add_leaves
from fedjob_workloads._trees.parameters import TreeParameters

MAX_NODES: Final = 2047
"""The most nodes of one tree, which a depth of 10 gives."""
NODE_FIELDS: Final = ("columns", "thresholds", "gaps_go_left", "values", "gains", "rows", "covers")
"""The tensors with an entry for each node. `Tree` explains them."""
_FLOAT64_TENSORS: Final = frozenset({"base_margin", "values", "gains", "rows", "sets"})
_INTEGER_RANGES: Final = {
    "classes": (0, (1 << 16) - 1),
    "levels": (0, (1 << 16) - 1),
    "edge_counts": (0, 254),
    "magnitude": (-1000, 1000),
    "sizes": (1, MAX_NODES),
    "columns": (-1, 1 << 20),
    "gaps_go_left": (0, 1),
    "rows": (0, 1 << 53),
    "sets": (0, (1 << WORD) - 1),
}


class Tree(NamedTuple):
    """One tree, with an entry per node in each array. Node 0 is the root, and children follow their parents."""

    output: int
    """The margin to which its leaves are added."""
    left: Array
    """The left child; -1 for a leaf."""
    right: Array
    column: Array
    """A position in ``preparation.inputs``; -1 for a leaf."""
    threshold: Array
    """A number goes left if it is smaller, in float32. It is 0 for leaves and for splits of categories."""
    categories: tuple[tuple[int, ...] | None, ...]
    """For a split of categories, those that go right; otherwise ``None``."""
    gaps_go_left: Array
    """True if rows with a missing value go left."""
    value: Array
    """The amount that a leaf adds to the margin, with the learning rate; for a split, the amount as a leaf."""
    gain: Array
    """Twice the estimated decrease of the loss by a split, as XGBoost counts it. It is 0 for a leaf."""
    rows: Array
    """The number of training rows in the node, over all sites."""
    cover: Array
    """The sum of the curvatures of these rows' losses."""


class Importance(NamedTuple):
    """The total gain and the number of the splits on each of ``preparation.inputs``."""

    gain: Array
    splits: Array


@dataclass(frozen=True, eq=False, kw_only=True)
class Forest:
    """All trees of a job. Each field is a tensor of the checkpoint, with one axis."""

    classes: Array
    """One number: that of the classes, or 0 if the forest predicts a number."""
    levels: Array
    """For each input, the number of its categories, or 0 for a number."""
    edge_counts: Array
    """For each input, the number of its `edges`."""
    edges: Array
    """The borders of the bins, input after input. Round 1 finds them."""
    base_margin: Array
    """For each output, the margin before the first tree. Round 1 finds it."""
    magnitude: Array
    """One number: two to this power was above the size of every gradient in the last round."""
    sizes: Array
    """The nodes of each tree. A round has one tree for each output."""
    columns: Array
    thresholds: Array
    gaps_go_left: Array
    values: Array
    gains: Array
    rows: Array
    covers: Array
    sets: Array
    """For each split of categories, a bit for each level, in *words* of 32. It is set if the level goes right."""

    @classmethod
    def empty(cls, preparation: Preparation, parameters: TreeParameters | None = None) -> Self:  # noqa: ARG003
        """Return the model before round 1, which is the same for all parameters."""
        classes = len(preparation.classes)
        levels = _levels_of(preparation)
        tensors: dict[str, Any] = {field.name: [] for field in fields(cls)}
        tensors |= {
            "classes": [classes],
            "levels": levels,
            "edge_counts": [0] * len(levels),
            "magnitude": [0],
            "base_margin": [0.0] * _outputs_for(classes),
        }
        return cls.of(tensors)

    @classmethod
    def of(cls, tensors: Mapping[str, Any]) -> Self:
        """Read the tensors of a checkpoint, of any type of floats; raise `ValueError` unless they are a forest."""
        names = [field.name for field in fields(cls)]
        if differing := sorted({*names} ^ {*tensors}):
            verb = "lacks" if differing[0] in names else "has"
            raise ValueError(f"the model is no forest: it {verb} a tensor {differing[0]!r}")
        forest = cls(**{name: _read(name, tensors[name]) for name in names})
        if fault := forest._fault():
            raise ValueError(f"the model is no forest: {fault}")
        return forest

    def tensors(self) -> dict[str, Array]:
        """Return the tensors of the checkpoint."""
        return {field.name: getattr(self, field.name).astype(_stored_type(field.name)) for field in fields(self)}

    @property
    def class_count(self) -> int:
        """The number of classes, or 0 if the forest predicts a number."""
        return int(self.classes[0])

    @property
    def predicts_number(self) -> bool:
        """True for a regression, and false for a classification."""
        return self.class_count == 0

    @property
    def outputs(self) -> int:
        """The number of margins of a row: that of the classes if they are more than two, otherwise 1."""
        return len(self.base_margin)

    @property
    def rounds(self) -> int:
        """The number of trees for each output."""
        return len(self.sizes) // self.outputs

    @cached_property
    def starts(self) -> Array:
        """The first node of each tree, and the number of all nodes."""
        return offsets(self.sizes)

    @cached_property
    def set_starts(self) -> Array:
        """The first word in `sets` of each node, and the number of all words."""
        words_by_column = np.append(words_for(self.levels), 0)  # the column -1 of a leaf takes the 0
        return offsets(words_by_column[self.columns])

    @cached_property
    def lefts(self) -> Array:
        """The left child of each node, counted within its tree, or -1. The right one follows it."""
        is_split = self.columns >= 0
        earlier_splits = offsets(is_split)
        in_earlier_trees = np.repeat(earlier_splits[self.starts[:-1]], self.sizes)
        split_numbers = earlier_splits[:-1] - in_earlier_trees
        return np.where(is_split, 2 * split_numbers + 1, -1)

    def fits(self, preparation: Preparation) -> bool:
        """Tell whether a preparation has the forest's numbers of classes, inputs and levels."""
        return self.class_count == len(preparation.classes) and self.levels.tolist() == _levels_of(preparation)

    def extends(self, earlier: "Forest") -> bool:
        """Tell whether the margins of another forest are those of this one's first rounds, so a cache may go on."""
        for name in ("levels", "base_margin"):
            if not np.array_equal(getattr(self, name), getattr(earlier, name)):
                return False
        for name in ("sizes", "columns", "thresholds", "gaps_go_left", "values", "sets"):
            beginning = getattr(earlier, name)
            if not np.array_equal(getattr(self, name)[: len(beginning)], beginning):
                return False
        return True

    def with_nodes(self, parts: Mapping[str, Any]) -> Self:
        """Return the forest with further ``sizes``, ``sets`` and `NODE_FIELDS`."""
        longer = {name: np.concatenate([getattr(self, name), _read(name, part)]) for name, part in parts.items()}
        return replace(self, **longer)

    def margins(self, x: Array, *, first_round: int = 0, out: Array | None = None, threads: int = 1) -> Array:
        """Return the sums of base margin and leaves in float64, as ``(rows, outputs)``.

        Trees are added in their order, so the bits are the same in one call or several, and with any threads.

        Args:
            x: ``(rows, inputs)``, read as float32. A category is its position, and a missing value is NaN.
            first_round: The number of rounds to skip. With 0, the sums start at the base margin.
            out: Receives the result. If rounds are skipped, it has their margins.
            threads: The most that may be used.
        """
        x = np.ascontiguousarray(x, dtype=np.float32)
        if x.ndim != 2 or x.shape[1] != len(self.levels):
            raise ValueError(f"the trees take rows of {len(self.levels)} inputs, not an array of shape {x.shape}")
        lacks_skipped_margins = first_round > 0 and out is None
        if not 0 <= first_round <= self.rounds or lacks_skipped_margins:
            raise ValueError(f"skipping {first_round} of {self.rounds} rounds needs their margins")
        out = np.empty((len(x), self.outputs)) if out is None else out
        if out.shape != (len(x), self.outputs) or out.dtype != np.float64:
            raise ValueError(f"the margins need float64 of shape {(len(x), self.outputs)}")
        if not first_round:
            out[:] = self.base_margin
        add_leaves(_linked(self, first_round * self.outputs), x, out, threads)
        return out

    def predictions(self, margins: Array) -> Array:
        """Return probabilities as ``(rows, classes)``, or values as ``(rows,)``."""
        if self.predicts_number:
            return margins[:, 0].copy()
        scores = margins
        if self.outputs == 1:  # of two classes, the first has the score 0
            scores = np.column_stack([np.zeros(len(margins)), margins[:, 0]])
        powers = np.exp(scores - scores.max(axis=1, keepdims=True))
        return np.asarray(powers / powers.sum(axis=1, keepdims=True))

    def tree(self, number: int) -> Tree:
        """Return one tree."""
        nodes = slice(*self.starts[number : number + 2])
        left = self.lefts[nodes]
        borders = self.set_starts[nodes.start : nodes.stop + 1].tolist()
        return Tree(
            output=number % self.outputs,
            left=left,
            right=np.where(left < 0, -1, left + 1),
            column=self.columns[nodes],
            threshold=self.thresholds[nodes],
            categories=tuple(_categories(self.sets[begin:end]) for begin, end in pairwise(borders)),
            gaps_go_left=self.gaps_go_left[nodes].astype(bool),
            value=self.values[nodes],
            gain=self.gains[nodes],
            rows=self.rows[nodes],
            cover=self.covers[nodes],
        )

    def trees(self) -> Iterator[Tree]:
        """Yield the trees round by round, and within a round output by output."""
        return map(self.tree, range(len(self.sizes)))

    def importance(self) -> Importance:
        """Return the total gain and the number of splits of each input."""
        is_split = self.columns >= 0
        inputs = len(self.levels)
        columns = self.columns[is_split]
        gain = np.bincount(columns, self.gains[is_split], inputs).astype(np.float64)
        return Importance(gain, np.bincount(columns, minlength=inputs))

    def _fault(self) -> str | None:
        """Return why the tensors are no forest, if so. Compiled code trusts every index that passes."""
        if len(self.classes) != 1 or len(self.magnitude) != 1 or len(self.edge_counts) != len(self.levels):
            return "its description has the wrong length"
        if self.outputs != _outputs_for(self.class_count) or len(self.sizes) % self.outputs:
            return "its trees do not match its classes"
        if not are_edges(self.edges, self.edge_counts, self.levels):
            return "the edges of its bins are not in order"
        if any(len(getattr(self, name)) != self.starts[-1] for name in NODE_FIELDS):
            return "the sizes of its trees do not match its nodes"
        if self.columns.max(initial=-1) >= len(self.levels) or len(self.sets) != self.set_starts[-1]:
            return "its splits do not match its inputs"
        splits_by_tree = np.diff(offsets(self.columns >= 0)[self.starts])
        positions_in_tree = np.arange(self.starts[-1]) - np.repeat(self.starts[:-1], self.sizes)
        has_wrong_size = 2 * splits_by_tree + 1 != self.sizes
        links_backwards = (self.lefts >= 0) & (self.lefts <= positions_in_tree)
        if has_wrong_size.any() or links_backwards.any():
            return "its nodes do not form trees"
        return None


def _levels_of(preparation: Preparation) -> list[int]:
    return [len(feature.levels or ()) for feature in preparation.inputs]


def _outputs_for(classes: int) -> int:
    return classes if classes > 2 else 1


def _categories(words: Array) -> tuple[int, ...] | None:
    if not len(words):
        return None
    return tuple(np.flatnonzero(as_bits(words)).tolist())


def are_edges(edges: Array, counts: Array, levels: Array) -> bool:
    """Tell whether only numbers have edges, and those of each input rise."""
    if len(counts) != len(levels) or counts.sum() != len(edges) or counts[levels > 0].any():
        return False
    inputs = np.repeat(np.arange(len(counts)), counts)
    rises = edges[1:] > edges[:-1]
    begins_next_input = inputs[1:] > inputs[:-1]
    return bool((rises | begins_next_input).all())


def _linked(forest: Forest, first_tree: int) -> LinkedTrees:
    """Arrange the trees from one on for predictions, with their nodes counted from that tree's root."""
    nodes = slice(forest.starts[first_tree], forest.starts[-1])
    roots = forest.starts[first_tree:-1] - nodes.start
    sizes = forest.sizes[first_tree:]
    columns = forest.columns[nodes]
    is_split = columns >= 0
    levels = np.append(forest.levels, 0)[columns]  # the column -1 of a leaf takes the 0
    left_children = np.repeat(roots, sizes) + forest.lefts[nodes]
    lefts = np.where(is_split, left_children, np.arange(len(columns)))  # a leaf links to itself
    missing_go_right = is_split & (forest.gaps_go_left[nodes] == 0)
    read_columns = columns * is_split  # a leaf reads column 0, and ignores its value
    links = np.column_stack([lefts, read_columns, missing_go_right, levels, forest.set_starts[nodes]])
    return LinkedTrees(
        links=links.astype(np.uint32),
        thresholds=np.where(is_split & (levels == 0), forest.thresholds[nodes], np.float32(np.nan)),
        values=forest.values[nodes],
        sets=forest.sets,
        roots=roots,
        depths=_depths(roots, sizes, lefts, is_split),
    )


def _depths(roots: Array, sizes: Array, lefts: Array, is_split: Array) -> Array:
    """Count the steps from each tree's last node, which is one of its deepest, up to its root."""
    splits = np.flatnonzero(is_split)
    parents = np.arange(len(lefts))  # a root stays its own parent
    parents[lefts[splits]] = splits
    parents[lefts[splits] + 1] = splits
    depths = np.zeros(len(roots), np.int64)
    nodes = roots + sizes - 1
    while (is_below_root := nodes != roots).any():
        depths += is_below_root
        nodes = parents[nodes]
    return depths


def _stored_type(name: str) -> type[np.floating[Any]]:
    return np.float64 if name in _FLOAT64_TENSORS else np.float32


def _read(name: str, tensor: Any) -> Array:
    """Check one tensor, and return it in its stored type, or as integers if it has whole numbers."""
    with np.errstate(over="ignore"):
        values = np.array(tensor, dtype=_stored_type(name))
    if values.ndim != 1 or not np.isfinite(values).all():
        raise ValueError(f"the model is no forest: its tensor {name!r} is no list of finite numbers")
    if name not in _INTEGER_RANGES:
        return values
    low, high = _INTEGER_RANGES[name]
    is_in_range = not len(values) or low <= values.min() <= values.max() <= high
    is_whole = (np.rint(values) == values).all()
    if not is_in_range or not is_whole:
        raise ValueError(f"the model is no forest: its tensor {name!r} needs whole numbers from {low} to {high}")
    return values.astype(np.int64)
