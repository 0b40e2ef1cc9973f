"""Convert one tree to the arrays of XGBoost's JSON format, each of which has an entry for every node.

XGBoost expects a right child directly after the left one, so the nodes are numbered anew, breadth first. At a split of
categories, it lists the codes that go right, and sends all others left. Its numbers are float32.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import accumulate
from typing import Any, Final

import numpy as np

from fedjob_workloads._trees.boosting.forest import Tree
from fedjob_workloads._trees.xgboost_format.features import XgboostFeature

_NO_PARENT: Final = 2**31 - 1
_NO_CHILD: Final = -1
_LARGEST: Final = np.finfo(np.float32).max


@dataclass(slots=True)
class _NodeOrder:
    """The structure of a tree by XGBoost's numbers of its nodes."""

    sources: list[int] = field(default_factory=lambda: [0])
    """The number that each node has in our tree."""
    parents: list[int] = field(default_factory=lambda: [_NO_PARENT])
    left_children: list[int] = field(default_factory=list)
    missing_goes_left: list[int] = field(default_factory=list)
    right_codes: dict[int, list[int]] = field(default_factory=dict)
    """The codes that go right, for each node that splits categories."""


def tree_document(tree: Tree, inputs: Sequence[XgboostFeature], feature_count: int, shift: float) -> dict[str, Any]:
    """Return the JSON of a tree, with ``shift`` added to its values. ``inputs`` are in the order of the forest."""
    order = _renumbered(tree, inputs)
    sources = order.sources
    is_leaf = tree.left[sources] < 0
    values = as_float32(tree.value[sources] + shift)
    code_counts = [len(codes) for codes in order.right_codes.values()]
    return {
        "base_weights": values,
        "categories": [code for codes in order.right_codes.values() for code in codes],
        "categories_nodes": list(order.right_codes),
        "categories_segments": list(accumulate(code_counts, initial=0))[:-1],
        "categories_sizes": code_counts,
        "default_left": order.missing_goes_left,
        "left_children": order.left_children,
        "right_children": [_NO_CHILD if left == _NO_CHILD else left + 1 for left in order.left_children],
        "loss_changes": as_float32(tree.gain[sources].clip(None, _LARGEST)),
        "parents": order.parents,
        # XGBoost keeps a leaf's value in the place of the threshold.
        "split_conditions": as_float32(np.where(is_leaf, values, tree.threshold[sources])),
        "split_indices": [inputs[column].position if column >= 0 else 0 for column in tree.column[sources].tolist()],
        "split_type": [int(node in order.right_codes) for node in range(len(sources))],
        "sum_hessian": as_float32(_covers(tree)[sources]),
        "tree_param": {
            "num_deleted": "0",
            "num_feature": str(feature_count),
            "num_nodes": str(len(sources)),
            "size_leaf_vector": "1",
        },
    }


def _renumbered(tree: Tree, inputs: Sequence[XgboostFeature]) -> _NodeOrder:
    order = _NodeOrder()
    for node, source in enumerate(order.sources):  # the list grows, and so serves as the queue
        children = [int(tree.left[source]), int(tree.right[source])]
        missing_goes_left = bool(tree.gaps_go_left[source])
        right_levels = tree.categories[source]
        if right_levels is not None:
            codes = inputs[tree.column[source]].codes
            right_codes = {codes[level] for level in right_levels}
            if not missing_goes_left:
                # pandas codes a missing value as -1, which XGBoost sends left. So the split is mirrored.
                right_codes = set(codes) - right_codes
                children.reverse()
                missing_goes_left = True
            unused_code = len(codes)  # XGBoost needs at least one on the right
            order.right_codes[node] = sorted(right_codes) or [unused_code]
        order.missing_goes_left.append(int(missing_goes_left))
        is_leaf = tree.left[source] < 0
        if is_leaf:
            order.left_children.append(_NO_CHILD)
        else:
            order.left_children.append(len(order.sources))
            order.sources.extend(children)
            order.parents.extend([node, node])
    return order


def _covers(tree: Tree) -> Any:
    """Return each node's *cover*, the sum of its rows' Hessians.

    XGBoost's SHAP values divide by covers, and assume that a node's is the sum of its children's. So none may be 0,
    and those of splits are added up again from the leaves.
    """
    covers = np.maximum(tree.cover.astype(np.float64), 1e-16)
    splits = np.flatnonzero(tree.left >= 0).tolist()
    for node in reversed(splits):  # children follow their parents
        covers[node] = covers[tree.left[node]] + covers[tree.right[node]]
    return covers


def as_float32(values: Any) -> list[float]:
    """Round to float32, as numbers that are written with the fewest digits; raise `ValueError` if one is too large."""
    if np.abs(values).max() > _LARGEST:
        raise ValueError("XGBoost computes in float32, for which the label is too large; train with a larger unit")
    shortest_texts = np.asarray(values, np.float32).astype(str)
    return [float(text) for text in shortest_texts]
