"""Compare one site with the totals of all, and turn the sum of the sites' flags into the survey's findings.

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
_READER_DOUBT: Final = "0/meant"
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
    names += [f"{at}/{flag}" for at, part in enumerate((blank.outcome, *blank.columns)) for flag in _flags_of(part)]
    if blank.design.positive is not None and blank.design.classes is None:
        names += [*MISCOUNTED, "no_events", "negative", *(f"negative/{bucket}" for bucket in range(BUCKETS))]
    return names


def site_flags(own: SiteSummary, pooled: Sequence[PooledColumn]) -> tuple[dict[str, int], list[str]]:
    """Return the entries that a site adds to the sum, and the warnings for its owner."""
    raised = dict(_table_flags(own, pooled[0]))
    entries, lines = dict.fromkeys(raised, 1), [line for line in raised.values() if line]
    if doubts := reader_warnings(own):
        entries[_READER_DOUBT] = 1
        lines += [f"{THIS_SITE}: {doubt}" for doubt in doubts]
    meant = {near for key in own.unmatched or () for near in near_names(key, (part.key for part in own.columns))}
    for at, (part, total) in enumerate(zip((own.outcome, *own.columns), pooled, strict=True)):
        if not at and own.design.outcome is not Outcome.VALUES:
            continue
        name, distance = repr(part.name), dict(_distance(part, total))
        flags = dict.fromkeys([*rules.column_flags(own, part, total), *distance, *["meant"] * (part.key in meant)], 1)
        if part.coding in CODINGS:
            flags["coding"] = 1 << _CODING_BITS * CODINGS.index(part.coding)
        entries |= {f"{at}/{flag}": flags[flag] for flag in _flags_of(part) if flag in flags}
        here = dict.fromkeys([*flags, "varies"], THIS_SITE)
        lines += [*_warnings.own_faults(name, own, here), *distance.values()]
        lines += _warnings.differences(name, _values(total, THIS_SITE), here, 0)
    return entries, lines


def _table_flags(own: SiteSummary, outcome: PooledColumn) -> Iterator[tuple[str, str | None]]:
    label, negative = repr(own.outcome.name), rules.negative_labels(own.label, own.design)
    facts = {
        "own_file": not own.is_partition,
        "negative": negative,
        **dict.fromkeys(miscounted(own.design.positive or (), negative), True),
        "no_events": rules.may_miss_events(own),
    }
    yield from ((flag, None) for flag, holds in facts.items() if holds)
    yield from ((f"negative/{_bucket(key)}", None) for key in negative)
    yield from ((f"unmatched/{_bucket(key)}", f"there is no column {key!r} to ignore") for key in own.unmatched or ())
    if own.design.data_set:
        for key in sorted(examples.lacking(own, outcome.rows.keys() & {*(own.design.classes or ())})):
            yield f"absent/{key}", examples.absent(THIS_SITE, own.design, [key])
    else:
        for key in sorted(rules.lacking(own, own.outcome, outcome.rows)):
            yield f"absent/{key}", _warnings.absent(THIS_SITE, label, [key])
    if own.repeated:
        yield "repeated", _warnings.repeated(THIS_SITE, [*map(repr, own.repeated)], own.design)
    if own.time and rules.has_sign(own.time, Sign.MISSING_CODE):
        yield "time_code", _warnings.missing_code(THIS_SITE, repr(own.time.name))


def _distance(part: ColumnSummary, total: PooledColumn) -> Iterator[tuple[str, str]]:
    own, others = Sample(part.counted, *spread([part])), _without(part, total)
    is_time = rules.has_sign(part, Sign.TIME)
    if not own.deviation or not others or rules.has_two_codes(total):
        return
    if rules.is_far(own, others, NEARLY_FAR, is_time=is_time):
        line = (
            f"{THIS_SITE}: column {part.name!r} has mean {own.mean:.4g} and standard deviation {own.deviation:.3g}, "
            f"the other sites together {others.mean:.4g} and {others.deviation:.3g}; {_warnings.CHECK_UNIT}"
        )
        yield "far" if rules.is_far(own, others, is_time=is_time) else "nearly_far", line


def _without(part: ColumnSummary, total: PooledColumn) -> Sample | None:
    """Return the numbers of the other sites; ``None`` unless they vary."""
    (mean, deviation), count = spread([part]), total.counted - part.counted
    if count <= 0:
        return None
    offset, squares = mean - total.mean, total.counted * total.deviation**2
    left = squares - part.counted * (deviation**2 + offset**2 * total.counted / count)
    width = math.sqrt(left / count) if left > _ROUNDING * squares else 0.0
    return Sample(count, total.mean - offset * part.counted / count, width) if width else None


def _values(total: PooledColumn, site: str) -> str:
    common = shortened([key[:30] for key, rows in total.rows.items() if rows >= MIN_CELL], 8)
    return f"{common}, of which {site} uses other ones than the rest"


def flagged(blank: SiteSummary, pooled: Sequence[PooledColumn], counts: Mapping[str, int], sites: int) -> Findings:
    """Return the findings, given the number of sites that have raised each flag."""
    findings, design = _label_findings(blank, counts), blank.design
    by_column, meant = {}, []
    for at, (part, total) in enumerate(zip((blank.outcome, *blank.columns), pooled, strict=True)):
        raised, name = {flag: count for flag in _flags_of(part) if (count := counts[f"{at}/{flag}"])}, repr(part.name)
        by_column[name] = raised
        meant += [name] * (at > 0 and raised.get("meant") == sites)
        findings.warnings += _warnings.own_faults(name, blank, dict.fromkeys(raised, SOME_SITE))
        if counts["own_file"]:  # the parts of one file differ by design
            findings.warnings += _differences(name, total, raised)
    findings.warnings += _warnings.filled(by_column)
    findings.notes += _warnings.per_unit(by_column, design)
    if blank.time and counts["time_code"]:
        findings.warnings.append(_warnings.missing_code(SOME_SITE, repr(blank.time.name)))
    if counts[_READER_DOUBT]:
        problem = "the data may not be read as they are meant"
        findings.warnings.append(f"{SOME_SITE}: {problem}; that site's log has the warning")
    if counts["repeated"]:
        findings.warnings.append(_warnings.repeated(SOME_SITE, (), design))
    if any(counts[f"unmatched/{bucket}"] == sites for bucket in range(BUCKETS)):
        findings.warnings.append(_warnings.unmatched("a name", meant))
    return findings


def _label_findings(blank: SiteSummary, counts: Mapping[str, int]) -> Findings:
    findings, label = Findings(), repr(blank.label.name)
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
    codings = [coding for at, coding in enumerate(CODINGS) if (packed >> _CODING_BITS * at) % (1 << _CODING_BITS)]
    if line := _warnings.other_codes(name, dict.fromkeys(codings, "one or more sites")):
        yield line
    elif Sign.MISSING_CODE not in raised and ("far" in raised or raised.get("nearly_far", 0) > 1):
        yield _warnings.far(SOME_SITE, name)
    sites = dict.fromkeys(raised, SOME_SITE)
    yield from _warnings.differences(name, _values(total, SOME_SITE), sites, raised.get("lacks", 0))
