"""The result of a rehearsal: a job's survey of its sites' files, run on this machine without starting the job.

A child process of the client program prints it as JSON. Drafts and ``fedjob survey`` read it.
"""

from typing import Self

from pydantic import Field, SerializeAsAny

from fedjob_protocol._tables.fit import Fit
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms._results import WorkloadResult
from fedjob_protocol.wire import Answer


class Rehearsal(Answer):
    """The findings about the files of all sites."""

    survey: TableSurvey
    """The summary of each site's columns, with the errors and warnings of their comparison."""
    preparation: Preparation | None = None
    """The coding of columns and classes that the job would use; ``None`` if the job would fail."""
    fit: Fit | None = None
    """The result of Newton's method without a penalty, if it was asked for."""
    census: SerializeAsAny[WorkloadResult] | None = None
    """The model and the row counts of a formula, without estimates."""
    proposals: dict[str, dict[str, str]] = Field(default={})
    """For each client group, the columns that seem to be its ``group`` (the patient) and its ``split``."""
    personal: dict[str, str] = Field(default={})
    """The kind of content of each column that seems to be personal, and that the job does not name."""

    def with_survey(self, **fields: object) -> Self:
        """Return a copy in which some fields of the survey are replaced."""
        return self.model_copy(update={"survey": self.survey.model_copy(update=fields)})
