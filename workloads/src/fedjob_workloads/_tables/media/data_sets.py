"""Declare the data sets ``images`` and ``texts``, and their ``data.parameters``.

Either may come as a table, so the parameters include the options of the table reader, such as the delimiter. The
examples exist only after the survey, when the folder `site` provides them. So the loaders here only raise.
"""

from typing import Annotated, TypeAlias

from pydantic import Field

from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client.data.dataset import Source
from fedjob_client.data.picture_files import MAX_PIXELS
from fedjob_protocol._tables.column_rule import Cell, Cells
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import Number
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


class ImagesParameters(ExampleParameters):
    """Image files: a folder with a subfolder for each class, or a table of files and labels."""

    file: ColumnName = None
    """In a table: the column with each image's path. The default is the one that has such paths."""
    group_pattern: Annotated[str, Field(min_length=1, max_length=253)] | None = None
    """A regular expression that finds the patient in an image's path, as its first group or its whole match."""
    max_pixels: Annotated[int, Field(ge=1, le=170_000_000)] = MAX_PIXELS
    """An image with more pixels fails the job."""
    window: tuple[Number, Number] | None = None
    """The stored values that become black and white in a grey image with more than 8 bits."""


@built_in("images", ImagesParameters, needs_path=True)
def images(*_: object) -> Source:
    """Image files in a folder. The survey numbers the classes of all sites."""
    raise NotSurveyedError(
        "data images: call context.load_data() in the trainer's constructor, so that its classes are surveyed"
    )


class TextsParameters(ExampleParameters):
    """Chats, prompts with answers, or plain texts, in a JSONL file or a table.

    If no parameter names the content, the first of these forms that the file has is read. With a ``label``, only plain
    texts are.
    """

    text: ColumnName = None
    """The column with plain texts. The default is ``text``, ``sentence`` or ``content``."""
    prompt: ColumnName = None
    """The column that a language model is given. The default is ``prompt``, ``question``, ``instruction`` or ``input``.
    A column ``input`` or ``context`` is appended to a ``question`` or an ``instruction``."""
    answer: ColumnName = None
    """The column that it learns to write. The default is the usual partner of the prompt's name: ``answer``,
    ``completion``, ``response`` or ``output``."""
    messages: ColumnName = None
    """The column with chats: lists of objects with ``role`` and ``content``, or ``from`` and ``value``. The default is
    ``messages``, ``conversations`` or ``conversation``."""
    max_characters: Annotated[int, Field(ge=1, le=10_000_000)] = 100_000
    """An example with more characters fails the job."""


@built_in("texts", TextsParameters, needs_path=True)
def texts(*_: object) -> Source:
    """Texts in a file or folder. The survey numbers the classes of all sites."""
    raise NotSurveyedError("data texts: call context.load_data() in the trainer's constructor, so that it is surveyed")
