"""Read the column of ``data.parameters.user``. Imports pyarrow, so import it only after a fork.

A *user* is the owner of some examples, such as their author. A simulation with the partition ``ByUser`` gives all rows
of a user to one client, so every row needs an id. Only hashes of the ids are kept.
"""

import re
from typing import Final
from unicodedata import normalize

import numpy as np

from fedjob_client._datasets.hashing import keys_of
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError
from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._tables.reading.grid import Grid, distinct
from fedjob_workloads._tables.reading.options import FileFormat, missing_ids

_WHOLE: Final = re.compile(r"^(-?\d+)\.0$")
"""An id such as 7.0, which is the id 7."""


def user_keys(grid: Grid, place: int, form: FileFormat) -> Array:
    """Return a hash of each row's id in the column at ``place``, the same in every file.

    Unlike categories, ids may differ only in letter case, or in digits that a float cannot hold. A missing id raises
    a `DataError` that quotes no cell.
    """
    texts, codes = distinct(grid.columns[place])  # row i has texts[codes[i]]
    ids = [_WHOLE.sub(r"\1", normalize("NFC", text or "").strip()) for text in texts.to_pylist()]
    missing_keys = missing_ids(form)
    lacks_id = np.array([value_key(text) in missing_keys for text in ids], bool)[codes]
    if lacks_id.any():
        raise DataError(
            f"line {grid.line_of(int(lacks_id.argmax()))} has no id in the column of data.parameters.user "
            f"({np.count_nonzero(lacks_id)} of {grid.rows} rows); fill it in, or remove the row"
        )
    hashes = keys_of(ids)
    return np.asarray(hashes[codes])
