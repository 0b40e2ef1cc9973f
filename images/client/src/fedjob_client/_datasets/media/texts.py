"""The data set ``texts``: JSONL or a table, with plain texts, prompts and answers, or chat messages.

This module declares its name and its ``data.parameters``. The examples exist only after the *survey*, in which the
sites agree on their classes before round 1; `fedjob_client._tables` then provides them. So the loader here only raises.
"""

from typing import Annotated

from pydantic import Field

from fedjob_client._datasets.media.example_parameters import ColumnName, ExampleParameters
from fedjob_client._datasets.table import NotSurveyedError
from fedjob_client.data.dataset import Source
from fedjob_protocol.declaration import built_in


class TextsParameters(ExampleParameters):
    """``data.parameters`` of ``texts``. If none of them names the content, its columns are found by usual names."""

    text: ColumnName = None
    """Name of the column with plain texts."""
    prompt: ColumnName = None
    """With `answer`: name of the column that a language model is given."""
    answer: ColumnName = None
    """Name of the column that it learns to write."""
    messages: ColumnName = None
    """Name of the column with chats: lists of objects with ``role`` and ``content``."""
    max_characters: Annotated[int, Field(ge=1, le=10_000_000)] = 100_000
    """Most characters of an example."""


@built_in("texts", TextsParameters, needs_path=True)
def texts(*_: object) -> Source:
    """Refuse: no site can number its classes alone."""
    raise NotSurveyedError("data texts: call context.load_data() in the trainer's constructor, so that it is surveyed")
