"""The schema of those ``data.parameters`` that the data sets ``images`` and ``texts`` share.

Either may come as a table, so the class inherits the options of the table reader, such as the delimiter.
``make generate`` copies it into the protocol's registry, with which the operator validates manifests.
"""

from typing import Annotated, TypeAlias

from pydantic import Field

from fedjob_protocol._tables.column_rule import Cell, Cells
from fedjob_workloads._tables.data_set import TableClasses
from fedjob_workloads._tables.reading.options import FileFormat

ColumnName: TypeAlias = Cell | None


class ExampleParameters(FileFormat):
    """``data.parameters`` of images and texts."""

    label: ColumnName = None
    """The column with the class. A table of images defaults to a name such as ``label``, or its only other column."""
    group: ColumnName = None
    """Name of the column with the patient, whose examples are all trained on or all held out."""
    split: ColumnName = None
    """Name of the column that says ``train``, ``validation`` or ``test``, instead of a share that is held out."""
    user: ColumnName = None
    """Name of the column with each example's user, for the partition ByUser."""
    classes: TableClasses = None
    """All labels in order, or their number if they count from 0. The default is those that the sites have, but secure
    aggregation and differential privacy require this parameter."""
    ignore: Cells = ()
    """Columns that only `group`, `split` and `user` may name."""
    held_out: Annotated[float, Field(ge=0, le=0.9)] = 0.2
    """Share of the examples that are held out. With 0, metrics are those of the training examples."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """A file or folder with the held-out examples, instead of a share."""
