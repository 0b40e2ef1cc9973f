"""Compare the sites' tables under secure aggregation, where the operator sees only totals.

Each site compares its summary with the totals in `site_flags`, and adds a 1 for each finding, a *flag*, to a secure
sum. The operator turns the counts into warnings in `flagged`. The *blank* is the summary without figures that all
sites share; it fixes the order of the flags.

A server may invent the totals. So a flag depends only on the summary that the site would tell in a plain survey, and
no totals make a function here fail: a failure is not masked.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._survey import examples, rules
from fedjob_protocol._survey import warnings as _warnings
from fedjob_protocol._survey.events import MISCOUNTED, miscounted
from fedjob_protocol._survey.mismatches import Findings
from fedjob_protocol._survey.reader_warnings import reader_warnings
from fedjob_protocol._survey.rules import CODINGS, PooledColumn, Sample
from fedjob_protocol._survey.warnings import SOME_SITE
from fedjob_protocol._tables.columns import level_rows, spread
from fedjob_protocol._tables.keys import near_names
from fedjob_protocol._tables.summary import MIN_CELL, ColumnSummary, Kind, Outcome, Sign, SiteSummary

THIS_SITE: Final = "this site"
COLUMN_FLAGS: Final = ("sparse", "constant", "varies", "meant", Sign.FILLED, Sign.MISSING_CODE)
NUMBER_FLAGS: Final = (*COLUMN_FLAGS, "far", "nearly_far", "coding", Sign.PER_UNIT)
CATEGORY_FLAGS: Final = (*COLUMN_FLAGS, "spelling", "lacks", "complete")
NEARLY_FAR: Final = 0.7
"""Sites with the same mistake pull the totals towards each other. So two sites at this share of a limit count too."""
BUCKETS: Final = 256
"""Labels that count as no, and names in ``ignore``, may differ by site. They are counted by one byte of their hash."""
_CODING_BITS: Final = 20
"""The counts of all `CODINGS` share one entry, so that the flags take no more room than the survey's sums."""
_READER_WARNING: Final = "0/meant"
"""The outcome never raises ``meant``, so this flag keeps the layout that older clients have."""
_ROUNDING: Final = 1e-9


def pooled_columns(total: SiteSummary) -> tuple[PooledColumn, ...]:
    """Return the outcome, then the other columns."""
    return tuple(
        PooledColumn(
            part.counted,
            *spread([part]),
            dict(level_rows([part])) if part.kind is Kind.CATEGORY else {},
            rules.has_many_gaps(part.missing, total.rows),
        )
        for part in (total.outcome, *total.columns)
    )


def _flags_of(part: ColumnSummary) -> tuple[str, ...]:
    return CATEGORY_FLAGS if part.kind is Kind.CATEGORY else NUMBER_FLAGS


def _bucket(key: str) -> int:
    return sha256(key.encode()).digest()[0]


def flag_layout(blank: SiteSummary) -> list[str]:
    """Return the names of all flags. Those of a column begin with its position, which is 0 for the outcome."""
    names = ["own_file", "repeated", "time_code", *(f"absent/{level.key}" for level in blank.outcome.levels)]
    names += [f"unmatched/{bucket}" for bucket in range(BUCKETS)]
    names += [
        f"{position}/{flag}"
        for position, part in enumerate((blank.outcome, *blank.columns))
        for flag in _flags_of(part)
    ]
    if blank.design.positive is not None and blank.design.classes is None:
        names += [*MISCOUNTED, "no_events", "negative", *(f"negative/{bucket}" for bucket in range(BUCKETS))]
    return names


def site_flags(summary: SiteSummary, pooled: Sequence[PooledColumn]) -> tuple[dict[str, int], list[str]]:
    """Return the entries that a site adds to the sum, and the warnings for its owner."""
    raised = dict(_table_flags(summary, pooled[0]))
    entries = dict.fromkeys(raised, 1)
    lines = [line for line in raised.values() if line]
    if of_reader := reader_warnings(summary):
        entries[_READER_WARNING] = 1
        lines += [f"{THIS_SITE}: {warning}" for warning in of_reader]
    meant = {
        near for key in summary.unmatched or () for near in near_names(key, (part.key for part in summary.columns))
    }
    for position, (part, total) in enumerate(zip((summary.outcome, *summary.columns), pooled, strict=True)):
        if not position and summary.design.outcome is not Outcome.VALUES:
            continue
        name = repr(part.name)
        distance = dict(_distance(part, total))
        flags = dict.fromkeys(
            [*rules.column_flags(summary, part, total), *distance, *["meant"] * (part.key in meant)], 1
        )
        if part.coding in CODINGS:
            flags["coding"] = 1 << _CODING_BITS * CODINGS.index(part.coding)
        entries |= {f"{position}/{flag}": flags[flag] for flag in _flags_of(part) if flag in flags}
        here = dict.fromkeys([*flags, "varies"], THIS_SITE)
        lines += [*_warnings.own_faults(name, summary, here), *distance.values()]
        lines += _warnings.differences(name, _values(total, THIS_SITE), here, 0)
    return entries, lines


def _table_flags(summary: SiteSummary, outcome: PooledColumn) -> Iterator[tuple[str, str | None]]:
    """Yield the flags that concern no single input, each with its warning for the site's owner if it has one."""
    for flag in _silent_flags(summary):
        yield flag, None
    for key in summary.unmatched or ():
        yield f"unmatched/{_bucket(key)}", f"there is no column {key!r} to ignore"
    if summary.design.data_set:
        classes = outcome.rows.keys() & set(summary.design.classes or ())
        for key in sorted(examples.lacking(summary, classes)):
            yield f"absent/{key}", examples.absent(THIS_SITE, summary.design, [key])
    else:
        for key in sorted(rules.lacking(summary, summary.outcome, outcome.rows)):
            yield f"absent/{key}", _warnings.absent(THIS_SITE, repr(summary.outcome.name), [key])
    if summary.repeated:
        yield "repeated", _warnings.repeated(THIS_SITE, [*map(repr, summary.repeated)], summary.design)
    if summary.time and rules.has_sign(summary.time, Sign.MISSING_CODE):
        yield "time_code", _warnings.missing_code(THIS_SITE, repr(summary.time.name))


def _silent_flags(summary: SiteSummary) -> Iterator[str]:
    """Yield the flags that only the operator interprets."""
    negative_labels = rules.negative_labels(summary.label, summary.design)
    if not summary.is_partition:
        yield "own_file"
    if negative_labels:
        yield "negative"
    yield from miscounted(summary.design.positive or (), negative_labels)
    if rules.may_miss_events(summary):
        yield "no_events"
    for key in negative_labels:
        yield f"negative/{_bucket(key)}"


def _distance(part: ColumnSummary, total: PooledColumn) -> Iterator[tuple[str, str]]:
    here = Sample(part.counted, *spread([part]))
    others = _without(part, total)
    is_time = rules.has_sign(part, Sign.TIME)
    if not here.deviation or not others or rules.has_two_codes(total):
        return
    if rules.is_far(here, others, NEARLY_FAR, is_time=is_time):
        line = (
            f"{THIS_SITE}: column {part.name!r} has mean {here.mean:.4g} and standard deviation {here.deviation:.3g}, "
            f"the other sites together {others.mean:.4g} and {others.deviation:.3g}; {_warnings.CHECK_UNIT}"
        )
        yield "far" if rules.is_far(here, others, is_time=is_time) else "nearly_far", line


def _without(part: ColumnSummary, total: PooledColumn) -> Sample | None:
    """Return the numbers of the other sites; ``None`` unless they vary."""
    mean, deviation = spread([part])
    count = total.counted - part.counted
    if count <= 0:
        return None
    offset = mean - total.mean
    squares = total.counted * total.deviation**2
    left = squares - part.counted * (deviation**2 + offset**2 * total.counted / count)
    width = math.sqrt(left / count) if left > _ROUNDING * squares else 0.0
    return Sample(count, total.mean - offset * part.counted / count, width) if width else None


def _values(total: PooledColumn, site: str) -> str:
    common = shortened([key[:30] for key, rows in total.rows.items() if rows >= MIN_CELL], 8)
    return f"{common}, of which {site} uses other ones than the rest"


def flagged(blank: SiteSummary, pooled: Sequence[PooledColumn], counts: Mapping[str, int], sites: int) -> Findings:
    """Return the findings, given the number of sites that have raised each flag."""
    findings = _label_findings(blank, counts)
    design = blank.design
    by_column = {}
    meant = []
    for position, (part, total) in enumerate(zip((blank.outcome, *blank.columns), pooled, strict=True)):
        raised = {flag: count for flag in _flags_of(part) if (count := counts[f"{position}/{flag}"])}
        name = repr(part.name)
        by_column[name] = raised
        meant += [name] * (position > 0 and raised.get("meant") == sites)
        findings.warnings += _warnings.own_faults(name, blank, dict.fromkeys(raised, SOME_SITE))
        if counts["own_file"]:  # the parts of one file differ by design
            findings.warnings += _differences(name, total, raised)
    findings.warnings += _warnings.filled(by_column)
    findings.notes += _warnings.per_unit(by_column, design)
    if blank.time and counts["time_code"]:
        findings.warnings.append(_warnings.missing_code(SOME_SITE, repr(blank.time.name)))
    if counts[_READER_WARNING]:
        problem = "the data may not be read as they are meant"
        findings.warnings.append(f"{SOME_SITE}: {problem}; that site's log has the warning")
    if counts["repeated"]:
        findings.warnings.append(_warnings.repeated(SOME_SITE, (), design))
    if any(counts[f"unmatched/{bucket}"] == sites for bucket in range(BUCKETS)):
        findings.warnings.append(_warnings.unmatched("a name", meant))
    return findings


def _label_findings(blank: SiteSummary, counts: Mapping[str, int]) -> Findings:
    findings = Findings()
    label = repr(blank.label.name)
    findings.warnings += [text.format(blank.label.name) for kind, text in MISCOUNTED.items() if counts.get(kind)]
    if not counts["own_file"]:
        return findings
    if having := counts.get("negative"):
        by_label = {counts[f"negative/{bucket}"] for bucket in range(BUCKETS)}
        if max(by_label) < having:
            findings.errors.append(f"the label {label} is coded differently: {_warnings.NO_COMMON_NEGATIVE}")
        elif any(0 < count <= counts["no_events"] for count in by_label):
            findings.warnings.append(_warnings.missed_events(SOME_SITE, label))
    if absent := [level.name for level in blank.outcome.levels if counts[f"absent/{level.key}"]]:
        design = blank.design
        findings.warnings.append(
            examples.absent(SOME_SITE, design, absent)
            if design.data_set
            else _warnings.absent(SOME_SITE, label, absent)
        )
    return findings


def _differences(name: str, total: PooledColumn, raised: Mapping[str, int]) -> Iterator[str]:
    packed = raised.get("coding", 0)
    codings = [
        coding for position, coding in enumerate(CODINGS) if (packed >> _CODING_BITS * position) % (1 << _CODING_BITS)
    ]
    if line := _warnings.other_codes(name, dict.fromkeys(codings, "one or more sites")):
        yield line
    elif Sign.MISSING_CODE not in raised and ("far" in raised or raised.get("nearly_far", 0) > 1):
        yield _warnings.far(SOME_SITE, name)
    sites = dict.fromkeys(raised, SOME_SITE)
    yield from _warnings.differences(name, _values(total, SOME_SITE), sites, raised.get("lacks", 0))
