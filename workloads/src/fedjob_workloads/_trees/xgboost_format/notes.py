"""Tell the user of an exported XGBoost model how to prepare a table for it. The commands print these notes.

fedjob cleans a table when it reads it, while XGBoost takes whatever pandas gives it. Each note names a difference that
would otherwise cause an error, or wrong predictions without one.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.preparation import OTHER
from fedjob_workloads._trees.xgboost_format.features import XgboostFeature, categories_by_name

_MISSING_IN_PANDAS: Final = frozenset({"None", "NA", "N/A", "n/a", "NULL", "null", "NaN", "nan", "<NA>", "#N/A", "#NA"})
"""The words that `pandas.read_csv` takes for missing values by default."""


def usage_notes(features: Sequence[XgboostFeature], classes: Sequence[str], unused: Sequence[str]) -> Iterator[str]:
    """Yield the notes; ``unused`` are the names of the file's columns that are no features."""
    yield f"columns, in this order: {shortened([feature.name for feature in features], 30)}"
    if unused:
        yield f"the model does not take {shortened(unused, 10)}; drop that from your table, as you do the label"
    for feature in features:
        if feature.name != feature.column.name:
            yield f"XGBoost forbids [, ] and < in names; rename the column {feature.column.name!r} to {feature.name!r}"
    yes_or_no = [feature.name for feature in features if feature.column.is_yes_or_no and feature.categories is None]
    if yes_or_no:
        yield f"if your table has words in {shortened(yes_or_no, 10)}, write 1 for yes and 0 for no"
    if categories := categories_by_name(features):
        yield from _category_notes(categories)
    are_classes_their_codes = all(name == str(code) for code, name in enumerate(classes))  # "0", "1", …
    if not are_classes_their_codes:
        yield f"classes, with codes from 0: {shortened(classes, 20)}"


def _category_notes(categories: Mapping[str, Sequence[Any]]) -> Iterator[str]:
    for name, values in list(categories.items())[:10]:
        yield f"categories of {name}, with codes from 0: {shortened([repr(value) for value in values], 10)}"
    yield (
        "pass these as categories of pandas, with enable_categorical=True; "
        'json.loads(booster.attr("categories")) lists them all'
    )
    # The category OTHER stands for all values that were too rare to be named.
    with_rare_values = [name for name, values in categories.items() if OTHER in values]
    if with_rare_values:
        yield f"write {OTHER} for any other value of {shortened(with_rare_values, 10)}"
    beyond_ascii = [name for name, values in categories.items() if not all(str(value).isascii() for value in values)]
    if beyond_ascii:
        yield (
            f"XGBoost 3.2 cannot match the categories of {shortened(beyond_ascii, 10)}, which have letters beyond "
            "ASCII; pass the codes of all categories in a NumPy array, with NaN or -1 for missing values"
        )
    for name, values in categories.items():
        if misread := _MISSING_IN_PANDAS.intersection(values):
            yield (
                f"{min(misread)!r} is a category of {name}, but pandas reads it as a missing value; "
                "read your table with keep_default_na=False and na_values=['']"
            )
