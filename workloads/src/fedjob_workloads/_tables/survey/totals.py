"""A survey as one vector of sums, so that only the totals of all sites are known.

Under secure aggregation, each site sends its summary as this vector, whose entries have names such as
``column/'age'/missing``. Their common prefix is the column's *place*. The layout follows from the blank, which has the
columns and values that the manifest declares.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.sums import is_blinded
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import (
    MAX_NOTES,
    MAX_PATIENT_ROWS,
    Basis,
    ColumnSummary,
    Kind,
    Leak,
    SampleCounts,
    SiteSummary,
    SurveyedSite,
    TableSurvey,
)
from fedjob_protocol.wire import MAX_MESSAGE, MAX_SAFE_INTEGER
from fedjob_workloads._tables.survey.pooling import pool
from fedjob_workloads._tables.survey.warnings import SOME_SITE

ALL_SITES: Final = "all sites"
COUNTS: Final = ("rows", "held_out", "without_label", "incomplete")
UNREADABLE: Final = "unreadable"
"""A further count, for images and texts."""
SUMS: Final = ("missing", "counted", "total", "squares")
FLAGS: Final = ("hides_values", "unlisted", "unlisted_rare", *Leak)
"""Entries that count sites: those that hide rare numbers; those with a common, or a rare, value besides the declared
ones; and those at each degree to which the column gives the label away (`Leak`)."""
_SAMPLE_COUNTS: Final = ("rows", "outside_subset", "incomplete", "few_gaps", "withdrawn")
_PATIENT_ROWS: Final = {1 << power: f"patient_rows/{1 << power}" for power in range(MAX_PATIENT_ROWS.bit_length())}
"""For each value of `SiteSummary.patient_rows`: the entry that counts the sites with it."""


def places(summary: SiteSummary) -> Iterator[tuple[str, ColumnSummary]]:
    """Yield the columns of a summary, each with the prefix of its entries."""
    yield "label/", summary.label
    yield "outcome/", summary.outcome
    if summary.time is not None:
        yield "time/", summary.time
    for column in summary.columns:
        yield f"column/{column.key!r}/", column


def survey_layout(blank: SiteSummary) -> list[str]:
    """Return the entries of the vector in order."""
    names = [*COUNTS, *_PATIENT_ROWS.values()]
    if blank.design.data_set:  # images or texts
        names.append(UNREADABLE)
    names += sample_figures(blank)
    for place, column in places(blank):
        names += [place + name for name in (*SUMS, *FLAGS)]
        names += [f"{place}{kind}/{level.key}" for level in column.levels for kind in ("rows", "rare")]
    return names


def figure_names(blank: SiteSummary, keys: Collection[str]) -> list[str]:
    """Return the entries of some columns, but for the flags of undeclared values, without which a fit may be wrong."""
    prefixes = tuple(place for place, column in places(blank) if column.key in keys)
    kept = {place + flag for place in prefixes for flag in ("unlisted", "unlisted_rare")}
    return [name for name in survey_layout(blank) if name.startswith(prefixes) and name not in kept]


def sample_figures(summary: SiteSummary) -> dict[str, int]:
    """Return the entries about a project's sample; other jobs have none."""
    if summary.sample is None:
        return {}
    figures = {f"sample/{name}": getattr(summary.sample, name) for name in _SAMPLE_COUNTS}
    return figures | {f"sample/missing/{name}": rows for name, rows in sorted(summary.sample.missing.items())}


def _total_sample(blank: SampleCounts, totals: Mapping[str, int]) -> SampleCounts:
    counts = {name: clamped_count(totals[f"sample/{name}"]) for name in _SAMPLE_COUNTS}
    missing = {name: clamped_count(totals[f"sample/missing/{name}"]) for name in blank.missing}
    return blank.model_copy(update={**counts, "missing": missing})


def with_patient_rows(figures: dict[str, int], patient_rows: int | None) -> dict[str, int]:
    """Return a site's vector with `SiteSummary.patient_rows`, in a form whose sum shows the largest one."""
    return figures | {_PATIENT_ROWS[patient_rows]: 1} if patient_rows else figures


def total_summary(blank: SiteSummary, totals: Mapping[str, int]) -> SiteSummary:
    """Return the summary of all sites together. Pooling it gives what pooling their own summaries would."""
    label, outcome, *others = (_column(column, place, totals) for place, column in places(blank))
    time = None if blank.time is None else others.pop(0)
    counts: dict[str, object] = {name: clamped_count(totals[name]) for name in COUNTS}
    counts[UNREADABLE] = clamped_count(totals.get(UNREADABLE, 0)) or None
    counts["patient_rows"] = max((rows for rows, name in _PATIENT_ROWS.items() if totals.get(name)), default=None)
    if blank.sample:
        counts["sample"] = _total_sample(blank.sample, totals)
    return blank.model_copy(
        update={**counts, "label": label, "outcome": outcome, "time": time, "columns": tuple(others)}
    )


def pool_totals(
    blank: SiteSummary, totals: Mapping[str, int], model: str | None
) -> tuple[TableSurvey, Preparation | None]:
    """Return the survey with its findings and, unless it has errors, how all sites encode their rows."""
    site = SurveyedSite(client=0, name=ALL_SITES, summary=total_summary(blank, totals))
    survey, preparation = pool([site], model)
    unlisted = tuple(
        f"column {column.name!r} has other values than {shortened([level.name[:30] for level in column.levels], 8)}; "
        "list all its categories in privacy.columns"
        for place, column in places(blank)
        if column in blank.columns and totals[f"{place}unlisted"]
    )
    warnings = tuple(line.replace(ALL_SITES, SOME_SITE, 1)[:MAX_MESSAGE] for line in survey.warnings)
    if blinded := [repr(column.name) for place, column in places(blank) if is_blinded(totals[f"{place}counted"])]:
        cause = "some site has no rows for a model, or withholds a small group"
        problem = f"the sites were not compared in {shortened(blinded, 8)}, as {cause}"
        warnings = (f"{problem}; check the units and codes yourself"[:MAX_MESSAGE], *warnings)[:MAX_NOTES]
    errors = (*unlisted, *survey.errors)[:MAX_NOTES]
    survey = survey.model_copy(update={"basis": Basis.TOTALS, "warnings": warnings, "errors": errors})
    return survey, None if unlisted else preparation


def without_figures(survey: TableSurvey) -> TableSurvey:
    """Return a survey without its columns' figures, which under differential privacy only repeat the manifest."""

    def bare(site: SurveyedSite) -> SurveyedSite:
        label = ColumnSummary(key=site.summary.label.key, name=site.summary.label.name, kind=site.summary.label.kind)
        summary = site.summary.model_copy(update={"label": label, "outcome": label, "columns": ()})
        return site.model_copy(update={"summary": summary})

    return TableSurvey(sites=tuple(map(bare, survey.sites)), errors=survey.errors, basis=Basis.MANIFEST)


def _column(blank: ColumnSummary, place: str, totals: Mapping[str, int]) -> ColumnSummary:
    """Fill a blank column with the totals of its entries."""
    has_others = bool(totals[f"{place}unlisted_rare"])
    if is_blinded(totals[f"{place}counted"]):  # any declared level may occur
        levels = blank.levels if blank.kind is Kind.CATEGORY else ()
        unknown = {"hides_values": True, "levels": levels, "has_rare": has_others, "has_unknown": has_others}
        return blank.model_copy(update=unknown)
    rows = {level.key: clamped_count(totals[f"{place}rows/{level.key}"]) for level in blank.levels}
    rare = [key for key in rows if totals[f"{place}rare/{key}"]]
    counted = clamped_count(totals[f"{place}counted"])
    if blank.kind is Kind.NUMBER and sum(rows.values()) < counted:  # numbers have levels only if all are 0 or 1
        rows = dict.fromkeys(rows, 0)
        rare = []
    leaks = {leak for leak in Leak if totals[place + leak]}
    if len(leaks) > 1:  # the sites disagree, so take the middle degree
        leaks = {Leak.SEPARATES}
    hides_values = bool(totals[f"{place}hides_values"])
    is_withheld = hides_values and blank.kind is Kind.CATEGORY  # by all sites of a project; any level may then occur
    fields = {
        "missing": clamped_count(totals[f"{place}missing"]),
        "counted": counted,
        "total": totals[f"{place}total"],
        "squares": totals[f"{place}squares"],
        "hides_values": hides_values,
        "levels": tuple(
            level.model_copy(update={"rows": rows[level.key]})
            for level in blank.levels
            if rows[level.key] or is_withheld
        ),
        "has_rare": bool(rare) or has_others,
        "has_unknown": has_others or any(not rows[key] for key in rare),
        "leak": next(iter(leaks), None),
    }
    return blank.model_copy(update=fields)


def clamped_count(total: int) -> int:
    """Keep a total within its field, whatever a party has added."""
    return min(max(total, 0), MAX_SAFE_INTEGER)
