"""The schema of ``data.parameters`` for the data set ``csv``, a table of numbers with one example per line.

The parameters choose the columns, and override the reader's guesses about the file's format. ``make generate`` copies
the class into the protocol's registry, so that the operator can validate a manifest without importing the client.
"""

from typing import Annotated, Literal, TypeAlias

from pydantic import Field

from fedjob_client.data.dataset import MAX_CLASSES
from fedjob_protocol.declaration import either
from fedjob_workloads._tables.reading.options import BasicFormat

Side: TypeAlias = Annotated[int, Field(ge=1, le=65_536)]
"""Height or width of an image in pixels, or its number of channels."""
Names: TypeAlias = Annotated[tuple[bool | int | float | str, ...], Field(min_length=2, max_length=MAX_CLASSES)]
Column: TypeAlias = Annotated[
    Annotated[int, Field(ge=0, strict=True)] | str | None, either("the name of a column, or its number from 0,")
]
Classes: TypeAlias = Annotated[
    Annotated[int, Field(ge=2, le=MAX_CLASSES, strict=True)] | Names | Literal["Auto"] | None,
    either(f"the number of classes, 2 to {MAX_CLASSES}, or the list of their names"),
]


class CsvParameters(BasicFormat):
    """``data.parameters`` of ``csv``."""

    label: Column = None
    """The column to predict, by its name or its position from 0. The default is the last one."""
    features: (
        Annotated[tuple[Annotated[str, Field(coerce_numbers_to_str=True)], ...], Field(min_length=1, max_length=10_000)]
        | None
    ) = None
    """Names of the input columns, in order. The default is all others."""
    user: Annotated[str, Field(coerce_numbers_to_str=True)] | None = None
    """Name of the column with each row's user, for the partition ByUser. It is no feature."""
    group: Annotated[str, Field(coerce_numbers_to_str=True)] | None = None
    """Name of the column with the patient, whose rows stay together and count once in every limit. It is no feature."""
    classes: Classes = None
    """Number of classes, or their names in order; Auto takes 0.0, 1.0 … for classes too."""
    test_path: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """A file with the held-out examples. By default, a fifth of the rows is held out."""
    scale: float = Field(default=1.0, gt=0, le=1e9)
    """Divisor of the features."""
    image: tuple[Side, Side, Side] | None = None
    """Height, width and channels, if each line is an image."""
