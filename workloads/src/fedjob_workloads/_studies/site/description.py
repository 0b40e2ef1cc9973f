"""Describe a study that a site has loaded, for ``fedjob-client check`` and for the audit log.

The list of what is sent is the one on the consent screen. This file adds what is known only once the table is read:
the columns that a ``.`` in the formula stands for, and the *frame*, the complete rows of the study's subset.
"""

from collections.abc import Iterator

from fedjob_client._checks.survey_lines import column_lines
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol._numerics.patients import patient_total
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._schemas.study_plan import in_model
from fedjob_protocol._statistics.screening import is_screened
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.consent.wording import in_words
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.site.table import StudyTable


def check_lines(config: ClientConfig, trainer: Trainer) -> list[str] | None:
    """Return the site's values for ``fedjob-client check``; ``None`` if the job's data are no table."""
    if not isinstance(trainer, TableTrainer) or not isinstance(trainer.site, StudyTable):
        return None
    summary = trainer.summary(Question())
    site = trainer.site
    lines = [f"the study {in_words(site.study)}", f"it reads the columns {', '.join(_columns(site))}"]
    lines += [in_model(name, line) for name, frame in site.frames.items() for line in _rows(frame)]
    masked = ", and only as masked parts of sums" if secure_aggregation(config.privacy) else ""
    lines.append(f"sent before round 1, about the complete rows{masked}:")
    lines += column_lines(summary)
    if masked and not is_screened(config.project, config.privacy):
        lines.append("masks do not hide any model's number of complete rows")
    return lines


def audited_columns(trainer: Trainer) -> list[str] | None:
    """Return the columns that a study reads; ``None`` if the job's data are no table."""
    if not isinstance(trainer, TableTrainer) or not isinstance(trainer.site, StudyTable):
        return None
    return _columns(trainer.site)


def _rows(frame: Frame) -> Iterator[str]:
    yield f"rows: {frame.offered} offered, {frame.eligible} in the subset, {len(frame)} complete"
    if frame.patients is not None:
        yield f"the limits count the {patient_total(len(frame), frame.patients)} patients of the complete rows"


def _columns(site: StudyTable) -> list[str]:
    """Return the columns whose values the study reads, and those by which it only groups, such as a cluster's id."""
    return sorted({key for frame in site.frames.values() for key in frame.selection.read | frame.selection.grouping})
