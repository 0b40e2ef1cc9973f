"""Keep a job from singling out patients in a site's ``csv`` files.

The reader of the data set ``csv`` calls these checks if the site has a policy, whose terms are an `Offer`. They refuse
a delimiter that would cut identifiers into usable numbers, and columns in which fewer than ``minCell`` patients stand
out, since a model's update could show their rows. A `Grid` is the file's raw cells, and a *place* is a column's
position. This module imports pyarrow, so import it only after a fork.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np

from fedjob_client._datasets.groups import singles_out
from fedjob_client._datasets.offer import Offer, small_groups_rule
from fedjob_client._datasets.reading.formats import read_grid
from fedjob_client._datasets.reading.grid import Grid, distinct
from fedjob_client._datasets.reading.keys import name_key, value_key
from fedjob_client._datasets.reading.options import FileFormat, Wanted
from fedjob_client.data.dataset import Array
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._tables.patients import (
    counted_unit,
    patients_by_code,
    patients_of,
)


class CsvGuard:
    """Checks the file with the training rows, and then that of ``testPath``. Each check raises `RefusedError`.

    Args:
        offer: The site's terms.
        training_rows: Returns the training rows, given the number of all rows and their patients.
    """

    def __init__(self, offer: Offer, training_rows: Callable[[int, Array | None], Array]) -> None:
        self.offer, self._training_rows = offer, training_rows
        self._labels = Counter[str]()
        self._is_first = True

    def check_delimiter(self, path: Path, grid: Grid, form: FileFormat, wanted: Wanted) -> None:
        """Refuse a delimiter of the job that cuts cells apart, such as dates into numbers."""
        if "delimiter" not in self.offer.chosen:
            return
        with suppress(DataError):  # the file needs a delimiter that is never guessed
            own = read_grid(path, form.model_copy(update={"delimiter": None}), wanted, [])
            if len(own.columns) > 1 and not own.columns[0].equals(grid.columns[0]):
                raise RefusedError("data: the file seems to have another delimiter; set it in the site's policy")

    def check_classes(self, grid: Grid, label: int) -> None:
        """Refuse rare labels, before an error about the job's ``classes`` could tell which they are."""
        if self.offer.min_cell == 1:
            return
        texts, codes = distinct(grid.columns[label])
        keys = list(map(value_key, texts.to_pylist()))
        if self._is_first:
            rows = self._training_rows(grid.rows, grid.patients)
            classes, positions = np.unique(keys, return_inverse=True)
            sizes = patients_by_code(positions[codes[rows]], patients_of(grid.patients, rows))
            self._labels.update(dict(zip(classes.tolist(), sizes.tolist(), strict=False)))
        self._refuse(grid, [label] if any(self._labels[key] < self.offer.min_cell for key in keys) else [])

    def check_examples(
        self, grid: Grid, features: Sequence[int], label: int, x: Array, y: Array, *, has_classes: bool
    ) -> None:
        """Refuse columns in which few training rows stand out."""
        offer, is_first, self._is_first = self.offer, self._is_first, False
        if offer.min_cell == 1 or not is_first:
            return
        # A custom trainer may take any whole numbers for classes.
        has_classes |= offer.has_custom_trainer and "label" not in offer.own
        columns = {label: y if has_classes else y.astype(np.float64)}
        if offer.own.isdisjoint({"features", "image"}):
            columns |= dict(zip(features, x.T, strict=True))
        rows = self._training_rows(grid.rows, grid.patients)
        patients = patients_of(grid.patients, rows)
        small = [place for place, values in columns.items() if singles_out(values[rows], offer.min_cell, patients)]
        self._refuse(grid, small)

    def _refuse(self, grid: Grid, places: Sequence[int]) -> None:
        if places:
            keys = (name_key(grid.name(place)) for place in places)
            rule = small_groups_rule(keys, self.offer.min_cell, counted_unit(grid.patients))
            raise RefusedError(f"{rule}; use other columns, or state the exception in the site's policy")
