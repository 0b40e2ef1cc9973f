"""Keep a job from singling out patients in a site's ``csv`` files.

The reader of the data set ``csv`` calls these checks if the site has a policy, and so an `Offer`. They refuse
columns in which fewer than ``minCell`` patients stand out, since a model's update could show their rows. This module
imports pyarrow, so import it only after a fork.

``offer.own`` has the names of the parameters that the site has set, and ``offer.chosen`` those that the job has.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import NoReturn

import numpy as np

from fedjob_client._datasets.offer import Offer, small_groups_rule
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import counted_unit, patients_by_code, patients_of
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_workloads._tables.reading.grid import Grid, distinct
from fedjob_workloads._tables.reading.singling_out import singles_out


class CsvGuard:
    """Checks the file with the training rows, and then that of ``testPath``. Each check raises `RefusedError`.

    Args:
        offer: The site's terms.
        training_rows: Returns the training rows, given the number of all rows and their patients.
    """

    def __init__(self, offer: Offer, training_rows: Callable[[int, Array | None], Array]) -> None:
        self.offer = offer
        self._training_rows = training_rows
        self._patients_by_label = Counter[str]()
        """The number of training patients with each label, by the label's key."""
        self._is_training_file = True
        """True until `check_examples`, the last check of a file, has seen the first one."""

    def check_classes(self, grid: Grid, label: int) -> None:
        """Refuse rare labels, before an error about the job's ``classes`` could tell which they are."""
        min_cell = self.offer.min_cell
        if min_cell == 1:
            return
        spellings, spelling_of_row = distinct(grid.columns[label])
        keys = [value_key(spelling) for spelling in spellings.to_pylist()]
        if self._is_training_file:
            rows = self._training_rows(grid.rows, grid.patients)
            classes, class_of_spelling = np.unique(keys, return_inverse=True)
            class_of_row = class_of_spelling[spelling_of_row[rows]]
            counts = patients_by_code(class_of_row, patients_of(grid.patients, rows))
            # The last classes have no count if only held-out rows have them.
            for key, count in zip(classes.tolist(), counts.tolist(), strict=False):
                self._patients_by_label[key] += count
        if any(self._patients_by_label[key] < min_cell for key in keys):
            self._refuse_small_groups(grid, [label])

    def check_examples(
        self, grid: Grid, features: Sequence[int], label: int, x: Array, y: Array, *, has_classes: bool
    ) -> None:
        """Refuse columns in which few training patients stand out.

        Args:
            grid: The file's cells.
            features: The position in the file of each column of ``x``.
            label: The position of ``y``.
            x: The features, ``(rows, features)``.
            y: The labels, ``(rows,)``.
            has_classes: True if the parameters say that the labels are classes.
        """
        if not self._is_training_file:
            return
        self._is_training_file = False
        offer = self.offer
        if offer.min_cell == 1:
            return

        # `singles_out` treats integers as classes, and floats as measurements.
        trainer_may_see_classes = offer.has_custom_trainer and "label" not in offer.own
        if not (has_classes or trainer_may_see_classes):
            y = y.astype(np.float64)
        columns = {label: y}
        site_chose_features = "features" in offer.own or "image" in offer.own
        if not site_chose_features:
            columns.update(zip(features, x.T, strict=True))

        rows = self._training_rows(grid.rows, grid.patients)
        patients = patients_of(grid.patients, rows)
        revealing = [place for place, values in columns.items() if singles_out(values[rows], offer.min_cell, patients)]
        if revealing:
            self._refuse_small_groups(grid, revealing)

    def _refuse_small_groups(self, grid: Grid, places: Sequence[int]) -> NoReturn:
        keys = [name_key(grid.name(place)) for place in places]
        rule = small_groups_rule(keys, self.offer.min_cell, counted_unit(grid.patients))
        raise RefusedError(f"{rule}; use other columns, or state the exception in the site's policy")
