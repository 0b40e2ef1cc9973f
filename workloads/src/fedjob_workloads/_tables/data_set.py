"""Declare the data set ``table``, and its ``data.parameters``: a site's file with categories and missing values.

All sites must encode and scale their columns alike. They agree on that in the survey; the folder `site` then
turns the file into examples. So the loader here only raises.

A `Cell` is a name or value as YAML reads it, and `either` gives a union one error message. `FileFormat` has the
parameters for reading the file, such as its delimiter.
"""

from typing import Annotated, Literal, TypeAlias

from pydantic import Field

from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client.data.dataset import Source
from fedjob_protocol._tables.column_rule import Cell, Cells, ColumnRule, Spelt
from fedjob_protocol.declaration import built_in, either
from fedjob_workloads._tables.reading.options import FileFormat

TableClasses: TypeAlias = Annotated[
    Annotated[int, Field(ge=2, le=1000, strict=True)] | Annotated[Cells, Field(min_length=2, max_length=1000)] | None,
    either("the number of classes, 2 to 1000, or the list of their names"),
]
ClassWeights: TypeAlias = Annotated[
    Literal["Balanced"]
    | dict[Annotated[str, Field(coerce_numbers_to_str=True)], Annotated[float, Field(gt=0, le=1e6)]]
    | None,
    either("Balanced, or a weight above 0 for each class"),
]


class TableParameters(FileFormat):
    """A table as it was saved, with categories, missing values and natural units."""

    label: Cell | None = None
    """The column to predict, by its name or its position from 0. The default is the last one, if there is a model."""
    positive: Annotated[Cells, Field(min_length=1, max_length=1000)] | None = None
    """The labels, or events, that count as yes; all others count as no."""
    classes: TableClasses = None
    """All labels in order, or their number if they count from 0. The default is those that the sites have."""
    time: Cell | None = None
    """For survival: the column with the time until the event, or until the end of the observation."""
    event: Cell | None = None
    """For survival: the column that says whether the event was observed."""
    user: Cell | None = None
    """Name of the column with each row's user, for the partition ByUser. It is no input."""
    group: Cell | None = None
    """Name of the column with the patient, whose rows stay together and count once in every limit. It is no input."""
    split: Cell | None = None
    """Name of the column that marks each row as train, validation or test, instead of a held-out share."""
    ignore: Cells = ()
    """Columns to leave out."""
    categorical: Cells = ()
    """Columns with categories, although they look like numbers, identifiers or text."""
    numeric: Cells = ()
    """Columns with numbers, although they look like identifiers or dates."""
    reference: dict[Annotated[str, Field(coerce_numbers_to_str=True)], Cell] = Field(default={}, max_length=2000)
    """The reference level of each listed column. The default is the lowest number, or the first word."""
    order: dict[Annotated[str, Field(coerce_numbers_to_str=True)], Cells] = Field(default={}, max_length=2000)
    """The order of the levels of each listed category. Unlisted levels follow, sorted. `fedjob.fit`
    takes it from the data frames."""
    missing: Literal["Fill", "Drop"] = "Fill"
    """Fill in missing inputs with the pooled mean or the most frequent value, or drop their rows."""
    held_out: Annotated[float, Field(ge=0, le=0.9)] = 0.2
    """Share of the rows that are held out. With 0, metrics are those of the training rows. With the model ``none``
    the default is 0."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """A file with the held-out rows, instead of a share."""
    class_weights: ClassWeights = None
    """Weight of each class in the training; Balanced makes all classes count the same."""
    recode_inputs: Annotated[dict[Spelt, ColumnRule], Field(max_length=2000)] | None = None
    """Rules for the rows of a prediction. The default is the job's ``recode``, without those of any client group."""


@built_in("table", TableParameters, needs_path=True)
def table(*_: object) -> Source:
    """A table with named columns. The survey gives all sites the same preprocessing."""
    raise NotSurveyedError("data table: call context.load_data() in the trainer's constructor, so that it is surveyed")
