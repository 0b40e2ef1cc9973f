"""Describe a study that a site has loaded, for ``fedjob-client check`` and for the audit log.

The list of what is sent is the one on the consent screen. This file adds what is known only once the table is read:
the columns that a ``.`` in the formula stands for, and the *frame*, the complete rows of the study's subset.
"""

from collections.abc import Iterator

from fedjob_client._checks.survey_lines import column_lines
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.trainer import Trainer
from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._numerics.patients import patient_total
from fedjob_protocol._policy.terms import Consents
from fedjob_protocol._privacy.settings import Privacy, secure_aggregation
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.consent.outputs import OUTPUTS, StudyAtSite, in_words
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.site.table import StudyTable


def check_lines(config: ClientConfig, trainer: Trainer) -> list[str] | None:
    """Return the lines of ``fedjob-client check``; ``None`` if the job's data are no table."""
    if not isinstance(trainer, TableTrainer) or not isinstance(trainer.site, StudyTable):
        return None
    summary = trainer.summary(Question())
    frame = trainer.site.frame
    lines = [
        f"the study {in_words(frame.selection.parameters)}",
        f"it reads the columns {', '.join(_columns(frame))}",
        f"rows: {frame.offered} offered, {frame.eligible} in the subset, {len(frame)} complete",
    ]
    if frame.patients is not None:
        lines.append(f"the limits count the {patient_total(len(frame), frame.patients)} patients of the complete rows")
    masked = ", and only as masked parts of sums" if secure_aggregation(config.privacy) else ""
    lines.append(f"sent before round 1, about the complete rows{masked}:")
    lines += column_lines(summary)
    lines.append("sent after that:")
    lines += [f"  {line}" for line in _sent_in_rounds(frame, config.privacy)]
    return lines


def audit_rows(config: ClientConfig, trainer: Trainer) -> tuple[list[str], list[str]] | None:
    """Return the columns that a study reads, and what its rounds send; ``None`` if the job's data are no table."""
    if not isinstance(trainer, TableTrainer) or not isinstance(trainer.site, StudyTable):
        return None
    frame = trainer.site.frame
    return _columns(frame), list(_sent_in_rounds(frame, config.privacy))


def _columns(frame: Frame) -> list[str]:
    return sorted(frame.selection.read | frame.selection.grouping)


def _sent_in_rounds(frame: Frame, privacy: Privacy | None) -> Iterator[str]:
    """Yield what the rounds send, and how far masks hide it."""
    consents = Consents(
        small_groups=frame.consent.min_cell == 1,
        event_times=frame.consent.event_times,
        site_estimates=frame.consent.site_estimates,
        quantiles=frame.consent.quantiles,
    )
    yield from OUTPUTS.lines(StudyAtSite(frame.selection, consents))
    if consents.small_groups:
        yield "with allowSmallGroups, these can show the values of single rows"
    secure = secure_aggregation(privacy)
    if secure is None:
        return
    yield f"all but the number of complete rows is masked, in sums over at least {secure.min_parties} parties"
    formula = frame.selection.formula
    has_site_term = any(variable.is_constant(SITE) for term in formula.terms for variable in term)
    if formula.has_random_intercept or has_site_term:
        yield f"but with {SITE} in the model, the totals show this site's own sums of outcome and columns"
