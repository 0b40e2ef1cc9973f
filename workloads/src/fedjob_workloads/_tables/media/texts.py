"""The data set ``texts``: JSONL or a table, with plain texts, prompts and answers, or chat messages.

This module declares its name and its ``data.parameters``. The examples exist only after the survey, when
`fedjob_workloads._tables.site` provides them. So the loader here only raises.
"""

from typing import Annotated

from pydantic import Field

from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client.data.dataset import Source
from fedjob_protocol.declaration import built_in
from fedjob_workloads._tables.media.example_parameters import ColumnName, ExampleParameters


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
