"""Write a forest in XGBoost's JSON format, without XGBoost.

The format is that of version 3.1, which added the names of categories. Older versions ignore those.
"""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import accumulate, count
from typing import Any, Final, NamedTuple

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.preparation import OTHER, Preparation
from fedjob_workloads._trees.boosting.forest import Forest, Tree

XGBOOST: Final = "xgboost"
"""The name of the format."""
_FORBIDDEN: Final = str.maketrans({"[": "(", "]": ")", "<": "_"})
_WHOLE: Final = re.compile(r"0|-?[1-9][0-9]{0,17}")
_INT64: Final = 15
"""XGBoost's code for the type of categories that are whole numbers."""
_GAPS_OF_PANDAS: Final = frozenset({"None", "NA", "N/A", "n/a", "NULL", "null", "NaN", "nan", "<NA>", "#N/A", "#NA"})
"""Words that `pandas.read_csv` takes for gaps by default."""
_NO_PARENT: Final = 2**31 - 1
_FLOAT: Final = np.finfo(np.float32)


@dataclass(frozen=True, slots=True, kw_only=True)
class FileColumn:
    """A column as the sites' files have it. The checkpoint has only its key."""

    key: str
    name: str
    spellings: Mapping[str, str] = field(default_factory=dict)
    """By the key of a category."""
    is_yes_or_no: bool = False
    is_empty: bool = False
    """The model does not use it, but nobody would think of removing it from a table."""


class Exported(NamedTuple):
    """A file, and what its user has to know."""

    content: bytes
    notes: tuple[str, ...]


class _Feature(NamedTuple):
    column: FileColumn
    name: str
    place: int
    """Among XGBoost's features."""
    categories: tuple[Any, ...] | None
    """In the order of their codes, which is the one that pandas gives them."""
    codes: tuple[int, ...]
    """For each of the forest's levels."""


def as_xgboost(
    forest: Forest, preparation: Preparation, columns: Iterable[FileColumn], classes: Mapping[str, str]
) -> Exported:
    """Return the file; raise `ValueError` if XGBoost cannot hold the forest.

    Args:
        forest: The model.
        preparation: That of its checkpoint.
        columns: In the order of a file. Inputs that they lack come last, named by their keys.
        classes: The spelling of each class, by its key.
    """
    if not forest.fits(preparation):
        raise ValueError("the trees do not fit the columns and classes that their checkpoint lists")
    columns = list(columns)
    features, labels = _features(preparation, columns), [classes.get(key, key) for key in preparation.classes]
    inputs = [features[each.key] for each in preparation.inputs]
    # XGBoost stores a probability in float32, from which it could not recover the margin. So the first trees have it.
    score = float(_single([forest.base_margin[0]])[0]) if not labels else 0.5 if len(labels) == 2 else 0.0
    shifts = forest.base_margin - (0.0 if labels else np.float32(score))
    trees = [
        {"id": at} | _tree(tree, inputs, len(features), shifts[at] if at < forest.outputs else 0.0)
        for at, tree in enumerate(forest.trees())
    ]
    coded = {each.name: each.categories for each in features.values() if each.categories is not None}
    attributes = {"classes": labels, "categories": coded}
    model = {
        "gbtree_model_param": {"num_parallel_tree": "1", "num_trees": str(len(trees))},
        "iteration_indptr": list(range(0, len(trees) + 1, forest.outputs)),
        "tree_info": [at % forest.outputs for at in range(len(trees))],
        "trees": trees,
    }
    learner = {
        "attributes": {name: json.dumps(value) for name, value in attributes.items() if value},
        "feature_names": [each.name for each in features.values()],
        "feature_types": ["float" if each.categories is None else "c" for each in features.values()],
        "gradient_booster": {"name": "gbtree", "model": model | ({"cats": _cats(features.values())} if coded else {})},
        "learner_model_param": {
            "base_score": repr(score),
            "boost_from_average": "0",
            "num_class": str(len(labels) if len(labels) > 2 else 0),
            "num_feature": str(len(features)),
            "num_target": "1",
        },
        "objective": _objective(len(labels)),
    }
    # XGBoost's parser knows no escapes for letters beyond ASCII.
    text = json.dumps({"learner": learner, "version": [3, 1, 0]}, ensure_ascii=False, separators=(",", ":"))
    unused = [each.name for each in columns if each.key not in features]
    return Exported(text.encode(), tuple(_notes([*features.values()], labels, unused)))


def _features(preparation: Preparation, columns: Sequence[FileColumn]) -> dict[str, _Feature]:
    levels = {each.key: each.levels for each in preparation.inputs}
    listed = {each.key: each for each in columns if each.key in levels or each.is_empty}
    listed |= {key: FileColumn(key=key, name=key) for key in levels if key not in listed}
    taken, features = {each.name for each in listed.values()}, {}
    for place, (key, column) in enumerate(listed.items()):
        if (name := column.name.translate(_FORBIDDEN)) != column.name:
            name = next(other for at in count() if (other := name + "_" * at) not in taken)
            taken.add(name)
        values = _values(levels.get(key) or (), column.spellings)
        order = {value: code for code, value in enumerate(sorted(values))}
        features[key] = _Feature(column, name, place, tuple(order) or None, tuple(map(order.__getitem__, values)))
    return features


def _values(levels: Sequence[str], spellings: Mapping[str, str]) -> list[Any]:
    """Return the categories as pandas reads them from a file."""
    names = [spellings.get(level, level) for level in levels]
    uses = Counter(names)  # a site may read t as true, and another as a letter
    names = [name if uses[name] == 1 else level for name, level in zip(names, levels, strict=True)]
    names = names if len({*names}) == len(names) else list(levels)
    return [*map(int, names)] if all(map(_WHOLE.fullmatch, names)) else names


def _cats(features: Iterable[_Feature]) -> dict[str, Any]:
    lists = [each.categories or () for each in features]

    def encoded(values: Sequence[Any]) -> dict[str, Any]:
        if values and isinstance(values[0], int):
            return {"type": _INT64, "values": list(values)}
        words = [value.encode() for value in values]
        offsets = list(accumulate(map(len, words), initial=0)) if words else []
        return {"offsets": offsets, "values": np.frombuffer(b"".join(words), np.int8).tolist()}

    return {
        "enc": [*map(encoded, lists)],
        "feature_segments": list(accumulate(map(len, lists), initial=0)),
        "sorted_idx": [code for values in lists for code in range(len(values))],
    }


def _objective(classes: int) -> dict[str, Any]:
    if classes > 2:
        return {"name": "multi:softprob", "softmax_multiclass_param": {"num_class": str(classes)}}
    return {"name": "binary:logistic" if classes else "reg:squarederror", "reg_loss_param": {"scale_pos_weight": "1"}}


def _tree(tree: Tree, inputs: Sequence[_Feature], features: int, shift: float) -> dict[str, Any]:
    order, parents, lefts, gaps, sets = [0], [_NO_PARENT], [], [], dict[int, list[int]]()
    for at, node in enumerate(order):  # it grows, breadth first
        children, gaps_go_left = [int(tree.left[node]), int(tree.right[node])], bool(tree.gaps_go_left[node])
        if (levels := tree.categories[node]) is not None:
            codes = inputs[tree.column[node]].codes
            right = {codes[level] for level in levels}
            if not gaps_go_left:  # XGBoost sends unknown codes left, also the -1 that pandas gives a gap
                right, children, gaps_go_left = {*codes} - right, children[::-1], True
            sets[at] = sorted(right) or [len(codes)]  # it needs a category on the right
        lefts.append(len(order) if children[0] >= 0 else -1)
        gaps.append(int(gaps_go_left))
        if children[0] >= 0:
            order += children
            parents += [at, at]
    is_leaf, values = tree.left[order] < 0, _single(tree.value[order] + shift)
    return {
        "base_weights": values,
        "categories": [code for codes in sets.values() for code in codes],
        "categories_nodes": list(sets),
        "categories_segments": list(accumulate(map(len, sets.values()), initial=0))[:-1],
        "categories_sizes": [*map(len, sets.values())],
        "default_left": gaps,
        "left_children": lefts,
        "right_children": [left + (left >= 0) for left in lefts],
        "loss_changes": _single(tree.gain[order].clip(None, _FLOAT.max)),
        "parents": parents,
        "split_conditions": _single(np.where(is_leaf, values, tree.threshold[order])),
        "split_indices": [inputs[column].place if column >= 0 else 0 for column in tree.column[order].tolist()],
        "split_type": [int(at in sets) for at in range(len(order))],
        "sum_hessian": _single(_covers(tree)[order]),
        "tree_param": {
            "num_deleted": "0",
            "num_feature": str(features),
            "num_nodes": str(len(order)),
            "size_leaf_vector": "1",
        },
    }


def _covers(tree: Tree) -> Any:
    """SHAP values divide by the covers, and take each for the sum of its children's."""
    covers = np.maximum(tree.cover.astype(np.float64), 1e-16)
    for node in np.flatnonzero(tree.left >= 0)[::-1].tolist():
        covers[node] = covers[tree.left[node]] + covers[tree.right[node]]
    return covers


def _single(values: Any) -> list[float]:
    """Round to float32, as numbers that are written with the fewest digits."""
    if np.abs(values).max() > _FLOAT.max:
        raise ValueError("XGBoost computes in float32, for which the label is too large; train with a larger unit")
    return [*map(float, np.asarray(values, np.float32).astype(str))]


def _notes(features: Sequence[_Feature], labels: Sequence[str], unused: Sequence[str]) -> Iterator[str]:
    yield f"columns, in this order: {shortened([each.name for each in features], 30)}"
    if unused:
        yield f"the model does not take {shortened(unused, 10)}; drop that from your table, as you do the label"
    for each in features:
        if each.name != each.column.name:
            yield f"XGBoost forbids [, ] and < in names; rename the column {each.column.name!r} to {each.name!r}"
    if answers := [each.name for each in features if each.column.is_yes_or_no and each.categories is None]:
        yield f"if your table has words in {shortened(answers, 10)}, write 1 for yes and 0 for no"
    coded = {each.name: each.categories for each in features if each.categories is not None}
    for name, values in list(coded.items())[:10]:
        yield f"categories of {name}, with codes from 0: {shortened([*map(repr, values)], 10)}"
    if coded:
        listing = 'json.loads(booster.attr("categories")) lists them all'
        yield f"pass these as categories of pandas, with enable_categorical=True; {listing}"
    if rare := [name for name, values in coded.items() if OTHER in values]:
        yield f"write {OTHER} for any other value of {shortened(rare, 10)}"
    if wide := [name for name, values in coded.items() if not all(str(value).isascii() for value in values)]:
        found = f"XGBoost 3.2 cannot match the categories of {shortened(wide, 10)}, which have letters beyond ASCII"
        yield f"{found}; pass the codes of all categories in a NumPy array, with NaN or -1 for gaps"
    for name, values in coded.items():
        if words := sorted(_GAPS_OF_PANDAS.intersection(values)):
            found = f"{words[0]!r} is a category of {name}, but pandas reads it as a gap"
            yield f"{found}; read your table with keep_default_na=False and na_values=['']"
    if labels and list(labels) != [*map(str, range(len(labels)))]:
        yield f"classes, with codes from 0: {shortened(labels, 20)}"
