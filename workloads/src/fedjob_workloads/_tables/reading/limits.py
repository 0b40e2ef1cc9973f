"""Size limits of the table readers, so that a huge or maliciously compressed file gives an error, and not a crash.

A file that is uploaded for a prediction has a tighter limit than one on the site's disk.
"""

from typing import Final

from fedjob_client.errors import DataError

MAX_FILE_BYTES: Final = 4 << 30
"""The largest file, also after gzip or parquet is unpacked."""
MAX_WORKBOOK_BYTES: Final = 1 << 30
"""The largest workbook, after it is unpacked."""
MAX_SHEET_CELLS: Final = 50_000_000
MAX_PARQUET_CELLS: Final = 500_000_000
MAX_ROWS: Final = 200_000_000
MAX_FILE_COLUMNS: Final = 1 << 19
"""The most columns of a file. A row may hold the pixels of an image."""
MAX_LINE_BYTES: Final = 16 << 20
MAX_CELL_BYTES: Final = 1 << 17


def upload_limit(size: int) -> int:
    """Return the bytes that an upload of ``size`` bytes may unpack to. Readers count a cell as 8 bytes."""
    return max(64 << 20, 100 * size)


def check_limit(found: int, limit: int, unit: str, remedy: str) -> None:
    """Raise `DataError` if a limit is exceeded."""
    if found > limit:
        raise DataError(f"has {found:,} {unit}, the limit is {limit:,}; {remedy}")
