"""Describe a study that a site has loaded, for ``fedjob-client check`` and for the audit log.

The list of what is sent is the one on the consent screen. This file adds what is known only once the table is read: the
columns that a ``.`` in the formula stands for, and the frame.
"""

from collections.abc import Iterator

from fedjob_client.trainer import Trainer
from fedjob_protocol._numerics.patients import counted_unit, patient_total
from fedjob_protocol._privacy.settings import secure_aggregation
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.consent.wording import in_words
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._studies.site.table import StudyTable
from fedjob_workloads._studies.table_one.samples import Samples
from fedjob_workloads._tables.checks.survey_lines import column_lines
from fedjob_workloads._tables.formula.tree import Node
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.trainer import TableTrainer


def check_lines(config: ClientConfig, trainer: Trainer) -> list[str] | None:
    """Return the site's values for ``fedjob-client check``; ``None`` if the job's data are no table."""
    if not isinstance(trainer, TableTrainer) or not isinstance(trainer.site, StudyTable):
        return None
    summary = trainer.summary(Question())
    site = trainer.site
    lines = [f"the study {in_words(site.study)}", f"it reads the columns {', '.join(_columns(site))}"]
    lines += [in_model(name, line) for name, frame in site.frames.items() for line in _rows(frame)]
    lines += [in_model(name, line) for name, frame in site.frames.items() for line in _withheld(frame)]
    masked = ", and only as masked parts of sums" if secure_aggregation(config.privacy) else ""
    lines.append(f"sent before round 1, about the complete rows{masked}:")
    lines += column_lines(summary)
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


def _withheld(frame: Frame) -> Iterator[str]:
    """Yield the figures that this site keeps back, and that the report therefore lacks for all sites."""
    consent = frame.consent
    by = frame.selection.by
    if withheld.CURVES in consent.withheld:
        yield "withheld, since the steps of timeGrid have too few events: the survival curves"
    figures = []
    if by and consent.withholds(withheld.GROUPS):
        but_sizes = "" if consent.withholds(withheld.overall(by)) else " but their numbers of rows"
        figures.append(f"all figures by {by.text}{but_sizes}")
        by = None
    elif by and frame.selection.formula.time and consent.withholds(withheld.CURVES_BY_GROUP):
        figures.append(f"the survival curves by {by.text}")
    groups = frame.values[by.key].as_category(by).levels if by else ()
    for node in _in_table_one(frame):
        overall, by_group = Samples(node, frame.values[node.key].levels, by, groups).withholds(frame)
        if overall:
            figures.append(f"{node.text} in Table 1")
        elif by and by_group:
            figures.append(f"{node.text} by {by.text}")
    if figures:
        few = f"fewer than {consent.min_cell} {counted_unit(frame.patients)}"
        yield f"withheld, since a cell has {few}: {'; '.join(figures)}"


def _in_table_one(frame: Frame) -> list[Node]:
    """Return the variables that Table 1 may describe. A further model has only its outcome there."""
    selection = frame.selection
    nodes = selection.variables if selection.parameters.has_table_one else (selection.formula.outcome,)
    return [node for node in nodes if len(frame) and node != selection.by and frame.values[node.key].kind != "Date"]


def _columns(site: StudyTable) -> list[str]:
    """Return the columns whose values the study reads, and those by which it only groups, such as a cluster's id."""
    return sorted({key for frame in site.frames.values() for key in frame.selection.read | frame.selection.grouping})
