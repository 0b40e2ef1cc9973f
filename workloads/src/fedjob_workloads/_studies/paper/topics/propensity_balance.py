"""Report how alike the arms are before and after weighting, as a table and as a plot of standardised differences.

A share times the size of its arm is a count. If one is small or 0, the whole variable shows only its rounded
difference after weighting, since its other levels would reveal that count. A plan's model with other rows than the main
one shows only rounded differences, since its counts could be subtracted from those of Table 1. ``stored`` has the true
figures.
"""

from collections.abc import Sequence
from typing import Final

from fedjob_operator._report.numerals import count_text, decimals_for_spread, number_text
from fedjob_operator._report.suppression import is_constant, is_revealing
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.by_arm import tells_small_count
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Forest, ForestLine, TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.weighted_arms import arm_titles, column_title, hides_sizes
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.propensity.balance import IMBALANCED
from fedjob_workloads._studies.schemas.propensity import CovariateBalance, Propensity


class BalanceRecord(Answer):
    """A column of the treatment's model. Figures that would reveal a small count are absent."""

    term: str
    """The column's name."""
    untreated_before: float | None = None
    """The mean or share of the untreated, rounded as in Table 1."""
    treated_before: float | None = None
    """That of the treated."""
    difference_before: float | None = None
    """The treated mean less the untreated one, in standard deviations."""
    untreated_after: float | None = None
    """The weighted mean or share of the untreated."""
    treated_after: float | None = None
    """That of the treated."""
    difference_after: float | None = None
    """The difference of the weighted means, in the same unweighted standard deviations."""


BALANCE: Final = RecordList(
    "balance", BalanceRecord, "With `propensity`: a record for each column, before and after weighting.", keys=("term",)
)


def _write(words: Wording, report: Paper) -> Passage | None:
    stored = words.result.propensity
    if stored is None:
        return None
    hides_all = hides_sizes(stored, report)
    revealing = [each for each in stored.balance if hides_all or _tells_small_count(each, stored, report.min_cell)]
    hidden = {part.variable for each in revealing for part in each.parts}
    has_other_rows = _has_other_rows(words)
    records = []
    for each in stored.balance:
        term = words.names.term(each.parts)
        after = _rounded(each.difference_after)
        if any(part.variable in hidden for part in each.parts):
            records.append(BalanceRecord(term=term, difference_after=after))
        elif has_other_rows:
            before = _rounded(each.difference_before)
            records.append(BalanceRecord(term=term, difference_before=before, difference_after=after))
        else:
            records.append(_record(term, each))
    source = "of the treated" if words.settings.estimand == "ATT" else "pooled over both arms"
    scale = f"the unweighted standard deviation {source}"
    legend = f"SMD: the treated mean less the untreated one, divided by {scale}."
    if hidden or has_other_rows:
        legend += " Figures that could reveal a small count are left out."
    return Passage(
        records={BALANCE: records},
        exhibits=[_table(words, stored, records, legend), _plot(words, stored, records)],
        methods=[f"Balance before and after weighting was assessed by differences of means, divided by {scale}."],
    )


def shows_all_means(words: Wording, stored: Propensity, report: Paper) -> bool:
    """Return whether the table of balance has each arm's mean of every column."""
    if hides_sizes(stored, report) or _has_other_rows(words):
        return False
    return not any(_tells_small_count(each, stored, report.min_cell) for each in stored.balance)


def _has_other_rows(words: Wording) -> bool:
    """Return whether a further model of a plan has other rows than the main one."""
    if not words.earlier:
        return False
    own = words.result.flow
    main = words.earlier[0].result.flow
    return (own.eligible, own.analysed, own.missing) != (main.eligible, main.analysed, main.missing)


def _rounded(difference: float | None) -> float | None:
    return None if difference is None else round(difference, 2)


def _tells_small_count(column: CovariateBalance, stored: Propensity, min_count: int) -> bool:
    for arm, mean, deviation in zip(stored.arms, column.before, column.deviations, strict=True):
        if column.is_binary:
            count = round(arm.rows * mean)
            if is_revealing([count, arm.rows - count], min_count):
                return True
        elif tells_small_count(arm.rows, mean, deviation, min_count) or (
            min_count > 1 and is_constant(mean, deviation)
        ):
            return True
    return False


def _decimals(column: CovariateBalance) -> int:
    return 3 if column.is_binary else decimals_for_spread(max(column.before), max(column.deviations))


def _record(term: str, column: CovariateBalance) -> BalanceRecord:
    return BalanceRecord(
        term=term,
        untreated_before=round(column.before[0], _decimals(column)),
        treated_before=round(column.before[1], _decimals(column)),
        difference_before=column.difference_before,
        untreated_after=column.after[0],
        treated_after=column.after[1],
        difference_after=column.difference_after,
    )


def _mean_text(mean: float | None, column: CovariateBalance) -> str:
    if mean is None:
        return count_text(None)
    return f"{100 * mean:.1f} %" if column.is_binary else number_text(mean, _decimals(column))


def _difference_text(difference: float | None) -> str:
    if difference is None:
        return count_text(None)
    return number_text(round(difference, 2) + 0.0, 2)  # adding zero turns -0.0 into 0.0


def _table(words: Wording, stored: Propensity, records: Sequence[BalanceRecord], legend: str) -> TextTable:
    headings = (*arm_titles(words, stored), "SMD")
    rows = (
        table_row(
            column_title(words, column.parts),
            _mean_text(record.untreated_before, column),
            _mean_text(record.treated_before, column),
            _difference_text(record.difference_before),
            _mean_text(record.untreated_after, column),
            _mean_text(record.treated_after, column),
            _difference_text(record.difference_after),
        )
        for column, record in zip(stored.balance, records, strict=True)
    )
    return TextTable(
        caption="Balance before and after weighting: means and percentages",
        columns=("Variable", *(f"{heading}, {moment}" for moment in ("before", "after") for heading in headings)),
        rows=tuple(rows),
        legend=legend,
    )


def _plot(words: Wording, stored: Propensity, records: Sequence[BalanceRecord]) -> Forest:
    lines = (
        ForestLine(
            label=column_title(words, column.parts),
            estimate=record.difference_after,
            before=record.difference_before,
            text=_difference_text(record.difference_after),
        )
        for column, record in zip(stored.balance, records, strict=True)
    )
    return Forest(
        name="balance",
        caption="Standardised mean differences before weighting (open circles) and after it (filled)",
        heading="Variable",
        measure="SMD after weighting",
        lines=tuple(lines),
        guides=(-IMBALANCED, IMBALANCED),
    )


TOPIC: Final = Topic(place=Place.DESIGN, lists=(BALANCE,), write=_write)
