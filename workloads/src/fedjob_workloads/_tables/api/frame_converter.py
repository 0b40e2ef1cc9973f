"""Convert a data frame of pandas or Polars into plain columns, for `fit` and for `predict` alike.

reticulate passes R's data frames as those of pandas. Frames are recognised by their methods, since both libraries are
optional. A column's *categories* are the values that its type lists, as texts and in their stated order.
"""

import sys
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from fedjob._errors import DataError
from fedjob_protocol._tables.keys import in_order, value_key

_MISSING_INTEGER: Final = -(2**31)
"""R's ``NA_integer_``."""
_DAY_MICROSECONDS: Final = 86_400e6
_R_OPTION: Final = "options(reticulate.pandas_use_nullable_dtypes = TRUE)"


@dataclass(frozen=True, slots=True, kw_only=True)
class PlainFrame:
    """The content of a data frame."""

    table: Any
    """A table of pyarrow."""
    categories: Mapping[str, list[str]] = field(default_factory=dict)
    """By column: its categories that some row has."""
    ordered: Collection[str] = ()
    """The columns whose type calls its categories ordered."""
    warnings: Mapping[str, str] = field(default_factory=dict)
    """By column: a guess that was made."""
    logicals_from_r: Collection[str] = ()
    """The columns in which reticulate may have replaced ``NA``. They must not be used."""

    def rows(self) -> list[dict[str, Any]]:
        """Return the rows for JSON, with the values that a client reads from a Parquet file of `table`."""
        import pyarrow as pa  # noqa: PLC0415 - it starts a thread, so only after a fork
        import pyarrow.compute as pc  # noqa: PLC0415

        columns = {}
        for name, cells in zip(self.table.column_names, self.table.columns, strict=True):
            kind = cells.type
            if name in self.logicals_from_r or pa.types.is_nested(kind) or "binary" in str(kind):
                continue
            if pa.types.is_duration(kind):
                microseconds = cells.cast(pa.duration("us"), safe=False).cast(pa.int64())
                columns[name] = pc.divide(microseconds.cast(pa.float64(), safe=False), _DAY_MICROSECONDS)
            elif pa.types.is_floating(kind) or pa.types.is_decimal(kind):
                numbers = cells.cast(pa.string()).cast(pa.float64())  # so that a float32 of 5.7 stays 5.7
                columns[name] = pc.if_else(pc.is_nan(numbers), None, numbers)
            else:
                columns[name] = cells.cast(pa.string()) if pa.types.is_temporal(kind) else cells
        return list(pa.table(columns).to_pylist()) if columns else [{}] * self.table.num_rows


def is_frame(value: object) -> bool:
    """Return whether a value is a data frame of pandas or Polars."""
    return hasattr(value, "to_parquet") or hasattr(value, "write_parquet")


def plain_frame(frame: Any, subject: str) -> PlainFrame:
    """Convert a frame, which stays as it is; raise a `DataError` that begins with ``subject``."""
    try:
        return _from_pandas(frame) if hasattr(frame, "to_parquet") else _from_polars(frame)
    except (TypeError, ValueError, NotImplementedError, OverflowError) as error:
        remedy = "keep only columns of numbers, texts and dates, each with its own name"
        raise DataError(f"{subject} cannot be used ({error}); {remedy}") from error


def logical_error(name: str) -> DataError:
    """Return the error for the use of one of `PlainFrame.logicals_from_r`."""
    problem = f"column {name!r} is logical, and reticulate passes its NA as TRUE or FALSE"
    return DataError(f"{problem}; first run {_R_OPTION}, or in pandas use astype('boolean')")


def _from_polars(frame: Any) -> PlainFrame:
    import pyarrow as pa  # noqa: PLC0415

    table = frame.to_arrow()
    categories = {}
    enums = [name for name, kind in frame.schema.items() if type(kind).__name__ == "Enum"]
    for place, (name, kind) in enumerate(frame.schema.items()):
        if not pa.types.is_dictionary(table.column(place).type):
            continue
        texts = table.column(place).cast(pa.string())
        table = table.set_column(place, name, texts)
        occurring = set(texts.drop_null().unique().to_pylist())
        stated = kind.categories.to_list() if name in enums else _sorted_texts(occurring)
        categories[name] = [text for text in stated if text in occurring]
    return PlainFrame(table=table, categories=categories, ordered=enums)


def _sorted_texts(texts: Collection[str]) -> list[str]:
    ranks = {key: rank for rank, key in enumerate(in_order(set(map(value_key, texts))))}
    return sorted(texts, key=lambda text: (ranks[value_key(text)], text))


def _from_pandas(frame: Any) -> PlainFrame:
    """Convert each column, and a named index."""
    import pyarrow as pa  # noqa: PLC0415

    index_names = [name for name in frame.index.names if name is not None and name not in frame.columns]
    if index_names:
        frame = frame.reset_index(index_names)
    frame = frame.rename(columns=str)
    if frame.columns.has_duplicates:
        raise ValueError(f"it has two columns {frame.columns[frame.columns.duplicated()][0]!r}")

    is_called_from_r = "rpycall" in sys.modules  # the module through which reticulate calls back
    columns = {}
    categories = {}
    warnings = {}
    logicals = []
    for name, stated in frame.items():
        cells = _with_basic_type(stated)
        if cells.dtype.name == "category":
            cells = cells.cat.remove_unused_categories()
            categories[name] = list(map(str, cells.cat.categories.array))
            codes = cells.cat.codes.to_numpy()
            columns[name] = pa.array(categories[name], pa.string()).take(pa.array(codes, mask=codes < 0))
        elif cells.dtype.name == "int32" and (is_missing := cells.to_numpy() == _MISSING_INTEGER).any():
            columns[name] = pa.array(cells.to_numpy(), mask=is_missing)
            warnings[name] = f"{_MISSING_INTEGER} in column {name!r} is read as missing, since it is R's NA"
        else:
            columns[name] = pa.array(cells, from_pandas=True)
        if cells.dtype.name == "bool" and is_called_from_r:
            logicals.append(name)
    ordered = [name for name in categories if getattr(frame[name].dtype, "ordered", False)]
    return PlainFrame(
        table=pa.table(columns), categories=categories, ordered=ordered, warnings=warnings, logicals_from_r=logicals
    )


def _with_basic_type(cells: Any) -> Any:
    """Return a Series as a category, or with a type that the table reader knows."""
    kind = cells.dtype.name
    if kind.startswith("Sparse"):
        return _with_basic_type(cells.sparse.to_dense())
    if kind.startswith("period"):
        is_within_one_day = (cells.dt.end_time - cells.dt.start_time).dt.days.max() == 0
        return cells.dt.to_timestamp() if is_within_one_day else cells.astype("category")
    if kind.startswith(("interval", "dictionary")):
        return cells.astype(object).astype("category")
    if kind == "float16":  # through its text, as the reader does with a float32
        return type(cells)(cells.to_numpy().astype(str).astype(float))
    if kind == "object" or kind.startswith("complex"):
        # Such a column may mix numbers and words. As text, it is read like one of a CSV file.
        return cells.astype(object).map(str, na_action="ignore").astype("string")
    return cells
