"""Describe to a site's owner what a study would learn."""

from collections.abc import Iterable, Iterator

from fedjob_protocol._formula.tree import SITE
from fedjob_protocol._privacy.settings import Privacy, secure_aggregation
from fedjob_protocol._schemas.study_outline import outline_in_words
from fedjob_protocol._tables.patients import (
    patient_total,
)
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.policy import in_words


def study_lines(frame: Frame, survey: Iterable[str], privacy: Privacy | None) -> Iterator[str]:
    """Yield the description, given the lines about the surveyed columns."""
    selection = frame.selection
    yield f"the study {in_words(selection.parameters)}"
    yield f"it reads the columns {', '.join(sorted(selection.read | selection.grouping))}"
    yield f"rows: {frame.offered} offered, {frame.eligible} in the subset, {len(frame)} complete"
    if frame.patients is not None:
        yield f"the limits count the {patient_total(len(frame), frame.patients)} patients of the complete rows"
    masked = ", and only as masked parts of sums" if secure_aggregation(privacy) else ""
    yield f"sent before round 1, about the complete rows{masked}:"
    yield from survey
    yield "sent after that:"
    yield from (f"  {line}" for line in sent_in_rounds(frame, privacy))


def sent_in_rounds(frame: Frame, privacy: Privacy | None) -> Iterator[str]:
    """Yield what the rounds send, and how far masks hide it."""
    yield from outline_in_words(frame.selection, allows_quantiles=frame.consent.quantiles)
    yield from (line for line, is_sent in _sums(frame).items() if is_sent)
    if secure := secure_aggregation(privacy):
        yield f"all but the number of complete rows is masked, in sums over at least {secure.min_parties} parties"
        formula = frame.selection.formula
        if formula.has_random_intercept or any(each.is_constant(SITE) for term in formula.terms for each in term):
            yield f"but with {SITE} in the model, the totals show this site's own sums of outcome and columns"


def _sums(frame: Frame) -> dict[str, object]:
    study, formula, consent = frame.selection.parameters, frame.selection.formula, frame.consent
    groups = f", also by {study.by} unless a cell is small" if study.by else ""
    return {
        "the numbers of rows offered and used, of gaps in each variable, and of rows in each category": True,
        f"for Table 1: counts, sums and squares{groups}": True,
        "for quartiles: the numbers of values up to thresholds that the server chooses": consent.quantiles,
        "for each step of each fit: the deviance, a sum for each coefficient, and one for each pair of them": True,
        "for robust errors: a further sum for each pair, but no cluster's name": study.robust or formula.cluster,
        "for the random intercept: this site's likelihood and its derivatives": formula.has_random_intercept,
        "for each step of the time grid: events, rows at risk, and sums of their columns": study.time_grid,
        "the time of each event, the rows then at risk, and sums of their columns, which can show single patients": (
            formula.time and consent.event_times and not study.time_grid
        ),
        f"the effect of {study.by} at this site, which masks do not hide": study.site_estimates
        and consent.site_estimates,
        "with allowSmallGroups, these can show the values of single rows": consent.min_cell == 1,
    }
