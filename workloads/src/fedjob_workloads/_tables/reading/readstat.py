"""Read the files of SPSS, Stata and SAS, with their labels, declared missing codes and dates.

pyreadstat parses the file. The result is a `Grid` of raw cells that still has the codes, such as 1 and 2. Their value
labels, such as male and female, go into each column's facts, and are applied later. Dates are recognised by their
display format, and become ISO 8601 texts.
"""

import io
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import numpy as np
import pyarrow as pa

from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError, one_line
from fedjob_protocol._tables.keys import value_key
from fedjob_protocol._tables.summary import Kind
from fedjob_workloads._tables.reading.catalogs import catalog_locations
from fedjob_workloads._tables.reading.dates import DAY_SECONDS, SERIALS
from fedjob_workloads._tables.reading.grid import _DURATIONS, Arrow, Grid, _Facts, as_numpy, is_text
from fedjob_workloads._tables.reading.limits import MAX_PARQUET_CELLS

_FORMATS: Final = {
    "sav": ("SPSS", rb"\$FL[23]"),
    "por": ("SPSS", rb".{0,200}SPSS PORT FILE"),
    "dta": ("Stata", rb"<stata_dta>|[\x68-\x73][\x01\x02]\x01"),
    "sas7bdat": ("SAS", rb"\x00{12}\xc2\xea\x81\x60"),
    "xport": ("SAS", rb"HEADER RECORD\*{7}LIB"),
}
"""By pyreadstat's name: the program, and how its files begin."""
_TIMES: Final = {
    "SPSS": {
        r"([AEJS]?DATE|DATETIME|YMDHMS|MOYR|QYR|WKYR)[\d.]*": ("date", DAY_SECONDS),
        r"[DM]?TIME[\d.]*": ("duration", DAY_SECONDS),
    },
    "Stata": {
        r"%-?t?d.*": ("date", 1),
        r"%-?t[cC].*": ("date", 1000 * DAY_SECONDS),
        r"%-?t[wmqhb].*": ("period", 1),
    },
    "SAS": {
        r"(DATETIME|DATEAMPM|MDYAMPM|DT(DATE|MONYY|WKDATX|YEAR)|(IS|[EB])8601(D[TNZX]|LX)|NLDATM|EURDFDT)[\d.]*": (
            "date",
            DAY_SECONDS,
        ),
        r"(DATE|(DDMMYY|MMDDYY|YYMMDD|MMYY|YYMM|YYQ)[BCDNPS]?|(WEEK|WORD)DAT[EX]|(IS|[EB])8601DA|MONYY|YYMON|JULIAN"
        r"|YEAR|QTR|MONTH|MONNAME|NLDATEW?|EURDFD[DE])[\d.]*": ("date", 1),
        r"(TIME|TIMEAMPM|TOD|HHMM|MMSS|(IS|[EB])8601TM)[\d.]*": ("duration", DAY_SECONDS),
    },
}
"""By display format: the meaning of the numbers, and their units per day. pyreadstat knows fewer of these formats."""
_SAS_BUILT_IN_FORMAT: Final = re.compile(r"\$?(BESTD?X?|CHAR|COMMAX?|DOLLARX?|EUROX?|NUMX|PERCENTN?|UPCASE|[DEFZ]|)")
_BATCH_CELLS: Final = 10_000_000
"""pyreadstat makes an object of each cell, so a large file is read some columns at a time."""


def format_of(content: bytes) -> str | None:
    """Return the format of a file if it is one of these programs."""
    return next((name for name, (_, start) in _FORMATS.items() if re.match(start, content, re.DOTALL)), None)


def read_labelled(content: bytes, path: Path | None, most_bytes: int, encoding: str | None, notes: list[str]) -> Grid:
    """Return the codes of a file, whose rows count as lines from 1, with the labels as facts; raise `DataError`."""
    import pyreadstat  # noqa: PLC0415 - few jobs need it

    form = str(format_of(content))
    program, _ = _FORMATS[form]
    options = {} if form == "por" else {"encoding": encoding}  # read_por takes no encoding
    if form == "xport" and len(re.findall(rb"HEADER RECORD\*{7}MEMB", content)) > 1:
        raise DataError("has several data sets; export the one to use alone")

    def read(**more: object) -> Any:
        function = getattr(pyreadstat, f"read_{form}")
        return function(io.BytesIO(content), output_format="dict", disable_datetime_conversion=True, **options, **more)

    metadata_options = {"user_missing": True} if form == "sav" else {}  # fills `missing_ranges`
    try:
        _, metadata = read(metadataonly=True, **metadata_options)
        cells = dict(_columns(read, metadata, most_bytes))
    except (pyreadstat.ReadstatError, pyreadstat.PyreadstatError, ValueError, IndexError) as error:
        remedy = "save it again, or set data.parameters.encoding, such as to cp1252"
        raise DataError(f"cannot be read as a file of {program} ({one_line(error)}); {remedy}") from None
    if not any(map(len, cells.values())):
        raise DataError("has no example")
    if metadata.missing_ranges:
        notes.append("the codes that the file declares as missing are read as missing values")
    catalog = _catalog(path, encoding) if form == "sas7bdat" else {}
    described = [_described(name, column, metadata, program, catalog) for name, column in cells.items()]
    columns, facts = zip(*described, strict=True)
    return Grid(names=[*cells], columns=columns, header=0, line_of=lambda row: row + 1, facts=dict(enumerate(facts)))


def _columns(read: Callable[..., Any], metadata: Any, most_bytes: int) -> Iterator[tuple[str, Arrow]]:
    """Yield the name and the cells of each column; raise `DataError` if there are too many rows."""
    names = metadata.column_names
    row_bytes = sum(max(8, width) for width in metadata.variable_storage_width.values())
    most_rows = min(most_bytes, 8 * MAX_PARQUET_CELLS) // max(row_bytes, 8)
    batch_width = max(1, _BATCH_CELLS // (metadata.number_rows or 1))
    for start in range(0, len(names), batch_width):
        batch_names = names[start : start + batch_width] if batch_width < len(names) else None  # None reads all
        batch, _ = read(usecols=batch_names, row_limit=most_rows + 1)
        for name, values in batch.items():
            if len(values) > most_rows:
                raise DataError(f"has more than {most_rows:,} rows, the limit for rows of this width; divide it")
            kind = metadata.readstat_variable_types[name]
            if kind == "string":
                yield name, pa.array(values, pa.string()).fill_null("")
            elif kind == "float":  # through its text, so that 0.1 in 32 bits becomes 0.1, and not 0.10000000149
                yield name, pa.array(values, pa.float32()).cast(pa.string()).cast(pa.float64())
            else:
                yield name, pa.array(values, pa.float64())


def _catalog(path: Path | None, encoding: str | None) -> dict[str, Any]:
    """Return the value labels by format, from the file in which SAS keeps them beside the table."""
    import pyreadstat  # noqa: PLC0415

    for file in filter(Path.is_file, map(Path, catalog_locations(str(path)))):
        try:
            with file.open("rb") as stream:
                _, metadata = pyreadstat.read_sas7bcat(stream, encoding=encoding, output_format="dict")
        except (pyreadstat.ReadstatError, pyreadstat.PyreadstatError, ValueError) as error:
            remedy = "move it away, and name the codes in data.parameters.recode"
            raise DataError(f"its catalogue {file.name} cannot be read ({one_line(error)}); {remedy}") from None
        return {_format_name(name): labels for name, labels in metadata.value_labels.items()}
    return {}


def _format_name(display_format: str) -> str:
    """Return a format without its width: SEXF for sexf8."""
    return display_format.upper().rstrip("0123456789.")


def _described(
    name: str, cells: Arrow, metadata: Any, program: str, catalog: Mapping[str, Any]
) -> tuple[Arrow, _Facts]:
    """Return a column with its dates and durations converted, and its metadata."""
    display_format = metadata.original_variable_types.get(name) or ""
    facts = _Facts(title=metadata.column_names_to_labels.get(name) or "")
    for pattern, (meaning, units_per_day) in _TIMES[program].items():
        if re.fullmatch(pattern, display_format) and not is_text(cells):
            days = as_numpy(cells) / units_per_day
            if meaning == "duration":
                return pa.array(days, mask=np.isnan(days)), _DURATIONS
            if meaning == "date":  # a period, such as a quarter, keeps its numbers
                epoch, _ = SERIALS[program]
                cells = _iso_texts(days + epoch)
            return cells, replace(facts, kind=Kind.DATE)
    labels = metadata.variable_value_labels.get(name, {})
    if program == "SAS" and not _SAS_BUILT_IN_FORMAT.fullmatch(format_name := _format_name(display_format)):
        labels = catalog.get(format_name, {})
        if not labels:
            note = "has a format that is in no catalogue beside the file, so its codes are used"
            facts = replace(facts, notes=(note,))
    return cells, replace(facts, labels={value_key(code): label for code, label in labels.items() if label.strip()})


def _iso_texts(days: Array) -> Arrow:
    """Return dates as ISO 8601 writes them. One beyond the year 9999 is refused later, if it is needed."""
    milliseconds = np.round(np.clip(np.nan_to_num(days), -3e6, 3e6) * (1000 * DAY_SECONDS)).astype(np.int64)
    dates = pa.array(milliseconds, pa.timestamp("ms"), mask=np.isnan(days))
    has_time_of_day = (milliseconds % (1000 * DAY_SECONDS)).any()
    if not has_time_of_day:
        dates = dates.cast(pa.date32())
    return dates.cast(pa.string()).fill_null("")
