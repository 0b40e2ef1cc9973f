"""A site's checks of its rows in a job with boosted trees.

The client runs them when it joins and when a model arrives. They are the checks of every model on a table, with the
two differences in `TreeGuard`.

The checks refuse a *small group*: a value that fewer patients have than the site's policy allows. A column is *encoded*
once it has the numbers that the model sees.
"""

from collections.abc import Iterator

import numpy as np
from typing_extensions import override

from fedjob_client.data.dataset import Dataset
from fedjob_protocol._numerics.patients import patients_of
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._tables.site.guard import EncodedColumn, TableGuard
from fedjob_workloads._tables.site.opening.selected_rows import Rows
from fedjob_workloads._tables.site.raw import raw_columns
from fedjob_workloads._tables.site.statistics import check_rows


class TreeGuard(TableGuard):
    """Looks for small groups among raw inputs, and not among weighted sums of them."""

    @override
    def _check_encoded_rows(self, train: Rows, preparation: Preparation, dataset: Dataset) -> None:
        """Check one column at a time, since boosting never builds the matrix of examples."""
        check_rows(len(train.numbers), self.source.limits, train.patients)
        self._check_limits(train, preparation, encoded=_encoded_columns(train, preparation))

    @override
    def _check_combinations(self, train: Rows, preparation: Preparation) -> None:
        """Accept: trees form no weighted sums of columns, and a site consents to their own risks in its policy."""


def _encoded_columns(train: Rows, preparation: Preparation) -> Iterator[EncodedColumn]:
    """Yield each input without its missing values, and then the outcome."""
    for feature, column in zip(preparation.inputs, raw_columns(train.table, preparation), strict=True):
        inputs = column.inputs(train.numbers)
        is_known = ~np.isnan(inputs)
        values = inputs[is_known]
        if feature.levels is not None:
            values = values.astype(int)
        yield feature.key, values, patients_of(train.table.patients, train.numbers[is_known])
    yield preparation.design.label, train.outcome.values[train.numbers], train.patients
