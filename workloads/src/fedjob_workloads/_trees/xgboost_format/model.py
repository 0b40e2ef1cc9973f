"""Assemble the JSON file of an XGBoost model from a forest, for ``--format xgboost``.

The format is that of version 3.1, which added the names of categories; older versions ignore those.

A forest has no classes if it predicts a number. Its columns and classes are named by keys.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.xgboost_format.features import FileColumn, XgboostFeature, categories_by_name, features_of
from fedjob_workloads._trees.xgboost_format.nodes import as_float32, tree_document
from fedjob_workloads._trees.xgboost_format.notes import usage_notes

XGBOOST: Final = "xgboost"
"""The name of the format."""
_INT64: Final = 15
"""XGBoost's code for the type of categories that are whole numbers."""


class Exported(NamedTuple):
    """A file, and what its user has to know."""

    content: bytes
    notes: tuple[str, ...]


def as_xgboost(
    forest: Forest, preparation: Preparation, columns: Iterable[FileColumn], classes: Mapping[str, str]
) -> Exported:
    """Return the file; raise `ValueError` if XGBoost cannot hold the forest.

    Args:
        forest: The model.
        preparation: The inputs and classes that its checkpoint lists.
        columns: The columns of a file, in their order.
        classes: The spelling of each class, by its key.
    """
    if not forest.fits(preparation):
        raise ValueError("the trees do not fit the columns and classes that their checkpoint lists")
    columns = list(columns)
    by_key = features_of(preparation, columns)
    features = list(by_key.values())
    inputs = [by_key[feature.key] for feature in preparation.inputs]
    class_names = [classes.get(key, key) for key in preparation.classes]
    class_count = len(class_names)
    categories = categories_by_name(features)

    base_score, shifts = _base_score(forest, class_count)
    trees = []
    for number, tree in enumerate(forest.trees()):
        is_of_first_round = number < forest.outputs
        shift = shifts[number] if is_of_first_round else 0.0
        trees.append({"id": number, **tree_document(tree, inputs, len(features), shift)})
    model: dict[str, Any] = {
        "gbtree_model_param": {"num_parallel_tree": "1", "num_trees": str(len(trees))},
        "iteration_indptr": list(range(0, len(trees) + 1, forest.outputs)),
        "tree_info": [number % forest.outputs for number in range(len(trees))],
        "trees": trees,
    }
    attributes = {}
    if class_names:
        attributes["classes"] = json.dumps(class_names)
    if categories:
        attributes["categories"] = json.dumps(categories)
        model["cats"] = _category_container(features)

    learner = {
        "attributes": attributes,
        "feature_names": [feature.name for feature in features],
        "feature_types": ["float" if feature.categories is None else "c" for feature in features],
        "gradient_booster": {"name": "gbtree", "model": model},
        "learner_model_param": {
            "base_score": repr(base_score),
            "boost_from_average": "0",
            "num_class": str(class_count if class_count > 2 else 0),
            "num_feature": str(len(features)),
            "num_target": "1",
        },
        "objective": _objective(class_count),
    }
    # XGBoost's parser knows no escapes for letters beyond ASCII.
    text = json.dumps({"learner": learner, "version": [3, 1, 0]}, ensure_ascii=False, separators=(",", ":"))
    unused = [column.name for column in columns if column.key not in by_key]
    return Exported(text.encode(), tuple(usage_notes(features, class_names, unused)))


def _base_score(forest: Forest, class_count: int) -> tuple[float, Any]:
    """Return XGBoost's ``base_score``, and the rest of each output's base margin, which its first tree has to add.

    XGBoost stores the score of two classes as a probability in float32, from which it could not recover the margin. So
    classes get a score that means a margin of 0.
    """
    if class_count == 0:
        [score] = as_float32([forest.base_margin[0]])
        return score, forest.base_margin - np.float32(score)
    neutral_score = 0.5 if class_count == 2 else 0.0
    return neutral_score, forest.base_margin


def _objective(class_count: int) -> dict[str, Any]:
    if class_count > 2:
        return {"name": "multi:softprob", "softmax_multiclass_param": {"num_class": str(class_count)}}
    name = "binary:logistic" if class_count else "reg:squarederror"
    return {"name": name, "reg_loss_param": {"scale_pos_weight": "1"}}


def _category_container(features: Sequence[XgboostFeature]) -> dict[str, Any]:
    """Return the names of all categories, with which XGBoost recodes a table that has only some of them."""
    categories = [feature.categories or () for feature in features]
    return {
        "enc": [_encoded(values) for values in categories],
        "feature_segments": list(accumulate(map(len, categories), initial=0)),
        "sorted_idx": [code for values in categories for code in range(len(values))],
    }


def _encoded(values: Sequence[Any]) -> dict[str, Any]:
    """Return whole numbers as they are, and words as signed bytes of UTF-8 with the offset of each."""
    if not values:
        return {"offsets": [], "values": []}
    if isinstance(values[0], int):
        return {"type": _INT64, "values": list(values)}
    words = [value.encode() for value in values]
    offsets = list(accumulate(map(len, words), initial=0))
    return {"offsets": offsets, "values": np.frombuffer(b"".join(words), np.int8).tolist()}
