"""The data set ``images``: a folder for each class, or a table of files and labels.

This module declares its name and its ``data.parameters``. The examples exist only after the survey, when
`fedjob_workloads._tables.site` provides them. So the loader here only raises.
"""

from typing import Annotated

from pydantic import Field

from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client.data.dataset import Source
from fedjob_client.data.picture_files import MAX_PIXELS
from fedjob_protocol.declaration import built_in
from fedjob_protocol.wire import Number
from fedjob_workloads._tables.media.example_parameters import ColumnName, ExampleParameters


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
