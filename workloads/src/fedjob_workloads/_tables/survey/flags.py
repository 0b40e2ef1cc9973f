"""Compare the sites' tables under secure aggregation, where the operator sees only totals.

Each site compares its summary with the totals in `site_flags`, and adds a 1 for each flag to a secure sum. The operator
turns the counts into findings in `flagged`. The blank fixes the order of the flags.

The flags of a column, besides the values of `Sign`, which a site finds in its rows:

- ``sparse``, ``constant``, ``varies``: the site has mostly missing values, only one value, or several.
- ``meant``: a misspelt name in ``ignore`` may mean this column.
- ``far``, ``nearly_far``: its mean or standard deviation is far from that of the other sites.
- ``coding``: its numbers seem to be codes, such as 1 and 2.
- ``lacks``, ``complete``: it lacks a level that is frequent elsewhere, or may have all.
- ``spelling``: it lacks a level, and has one that no other site has.
- ``digits``: it writes a level as 250.10, and the manifest as 250.1.
- ``half``, ``short``: it has one half of the levels; it shares none, and abbreviates those of the others.

A server may invent the totals. So a flag depends only on the summary that the site would tell in a plain survey, and
no totals make a function here fail: the server would see which site has failed.
"""

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Final

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._statistics.interface import Findings
from fedjob_protocol._tables.keys import near_names
from fedjob_protocol._tables.summary import MIN_CELL, ColumnSummary, Kind, Outcome, Sign, SiteSummary
from fedjob_workloads._tables.survey import examples, rules
from fedjob_workloads._tables.survey import warnings as _warnings
from fedjob_workloads._tables.survey.columns import spread
from fedjob_workloads._tables.survey.events import MISCOUNTED, miscounted
from fedjob_workloads._tables.survey.rules import CODINGS, PooledColumn, Sample
from fedjob_workloads._tables.survey.warnings import SOME_SITE

THIS_SITE: Final = "this site"
COLUMN_FLAGS: Final = ("sparse", "constant", "varies", "meant", "coding", Sign.MISSING_CODE)
NUMBER_FLAGS: Final = (*COLUMN_FLAGS, "far", "nearly_far", Sign.PER_UNIT)
CATEGORY_FLAGS: Final = (*COLUMN_FLAGS, "spelling", "lacks", "complete", "half", "short", "digits")
NEARLY_FAR: Final = 0.7
"""Sites with the same mistake pull the totals towards each other. So two sites at this share of a limit count too."""
BUCKETS: Final = 256
"""Labels that count as no, and names in ``ignore``, may differ by site. They are counted by one byte of their hash."""
_CODING_BITS: Final = 20
"""The counts of all `CODINGS` share one entry, so that the flags take no more room than the survey's sums."""
_DIGITS: Final = "a number with other decimals at {} than in the manifest, such as 250.10 and 250.1"
_OUTCOME_POSITION: Final = 0
_ROUNDING: Final = 1e-9


def pooled_columns(total: SiteSummary) -> tuple[PooledColumn, ...]:
    """Return the outcome, then the other columns."""
    return tuple(rules.pooled_column([part]) for part in (total.outcome, *total.columns))


def _flags_of(part: ColumnSummary) -> tuple[str, ...]:
    return CATEGORY_FLAGS if part.kind is Kind.CATEGORY else NUMBER_FLAGS


def _bucket(key: str) -> int:
    return sha256(key.encode()).digest()[0]


def flag_layout(blank: SiteSummary) -> list[str]:
    """Return the names of all flags. Those of a column begin with its position, which is 0 for the outcome."""
    names = ["own_file", "reader", "repeated", "split", "time_code", "empty_event"]
    names += [f"absent/{level.key}" for level in blank.outcome.levels]
    names += [f"unmatched/{bucket}" for bucket in range(BUCKETS)]
    names += [
        f"{position}/{flag}"
        for position, part in enumerate((blank.outcome, *blank.columns))
        for flag in _flags_of(part)
    ]
    unlisted_labels_count_as_no = blank.design.positive is not None and blank.design.classes is None
    if unlisted_labels_count_as_no:
        names += [*MISCOUNTED, "no_events", "negative", *(f"negative/{bucket}" for bucket in range(BUCKETS))]
    return names


def site_flags(
    summary: SiteSummary, pooled: Sequence[PooledColumn], respelt: Collection[str] = ()
) -> tuple[dict[str, int], list[str]]:
    """Return a site's entries of the sum, and the findings for its owner. ``respelt`` columns get ``digits``."""
    raised = dict(_table_flags(summary, pooled[_OUTCOME_POSITION]))
    entries = dict.fromkeys(raised, 1)
    lines = [line for line in raised.values() if line]
    if of_reader := summary.warnings:
        entries["reader"] = 1
        lines += [f"{THIS_SITE}: {warning}" for warning in of_reader]
    column_keys = [part.key for part in summary.columns]
    meant = {near for key in summary.unmatched or () for near in near_names(key, column_keys)}
    for position, (part, total) in enumerate(zip((summary.outcome, *summary.columns), pooled, strict=True)):
        name = repr(part.name)
        if part.key in respelt:
            entries[f"{position}/digits"] = 1
            lines.append(_warnings.other_digits(name, _DIGITS.format(THIS_SITE)))
        if position == _OUTCOME_POSITION and summary.design.outcome is not Outcome.VALUES:
            continue  # `_table_flags` has compared the classes
        distance_warnings = dict(_distance_flags(part, total))
        flags = dict.fromkeys([*rules.column_flags(summary, part, total), *distance_warnings], 1)
        flags |= dict.fromkeys(_word_flags(part, total.rows), 1)
        if part.key in meant:
            flags["meant"] = 1
        if part.coding in CODINGS:
            flags["coding"] = 1 << (_CODING_BITS * CODINGS.index(part.coding))
        entries |= {f"{position}/{flag}": flags[flag] for flag in _flags_of(part) if flag in flags}
        if "sparse" in flags:
            lines.append(_warnings.sparse(THIS_SITE, name, summary))
        if Sign.MISSING_CODE in flags:
            lines.append(_warnings.missing_code(THIS_SITE, name))
        if "constant" in flags:
            lines.append(_warnings.constant(THIS_SITE, name))
        lines += distance_warnings.values()
        # A site cannot know whether the column varies at another one, so its findings assume that.
        lines += _warnings.differences(name, _describe_levels(total, THIS_SITE), [*flags, "varies"], lacking=0)
    return entries, lines


def _table_flags(summary: SiteSummary, outcome: PooledColumn) -> Iterator[tuple[str, str | None]]:
    """Yield the flags that concern no single input, each with its warning for the site's owner if it has one."""
    for flag in _silent_flags(summary):
        yield flag, None
    for key in summary.unmatched or ():
        yield f"unmatched/{_bucket(key)}", f"there is no column {key!r} to ignore"
    if summary.design.data_set:  # images or texts
        classes = outcome.rows.keys() & set(summary.design.classes or ())
        for key in sorted(examples.lacking(summary, classes)):
            yield f"absent/{key}", examples.absent(THIS_SITE, summary.design, [key])
    else:
        for key in sorted(rules.lacking(summary, summary.outcome, outcome.rows)):
            yield f"absent/{key}", _warnings.absent(THIS_SITE, repr(summary.outcome.name), [key])
    if summary.repeated:
        yield "repeated", _warnings.repeated(THIS_SITE, [*map(repr, summary.repeated)], summary.design)
    if summary.split_column:
        yield "split", _warnings.unused_split(THIS_SITE, f"column {summary.split_column!r}")
    if rules.has_sign(summary.label, Sign.EMPTY_EVENT):
        yield "empty_event", _warnings.empty_event(THIS_SITE, repr(summary.label.name))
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


def _word_flags(part: ColumnSummary, pooled: Mapping[str, int]) -> Iterator[str]:
    """Yield the signs that this site has its own words for the levels that it lacks."""
    own = {level.key: level.rows for level in part.levels}
    others = pooled.keys() - own.keys()
    has_words = any(map(str.isalpha, "".join(pooled)))
    has_few_levels = 1 < len(own) <= min(len(others), rules.FEW_LEVELS)
    if rules.has_sign(part, Sign.VALID_LEVELS) or not has_words or not has_few_levels:
        return
    if len(others) == len(own) and not part.has_rare:
        yield "half"
    if all(rows == pooled.get(short) and any(key.startswith(short) for key in others) for short, rows in own.items()):
        yield "short"


def _distance_flags(part: ColumnSummary, total: PooledColumn) -> Iterator[tuple[str, str]]:
    """Yield ``far`` or ``nearly_far`` with its warning, if this site's numbers differ much from the others'."""
    mean, deviation = spread([part])
    here = Sample(part.counted, mean, deviation)
    others = _other_sites(here, total)
    is_time = rules.has_sign(part, Sign.TIME)
    if not here.deviation or not others or rules.has_two_codes(total) or rules.has_sign(part, Sign.CHECKED):
        return
    if rules.is_far(here, others, share=NEARLY_FAR, is_time=is_time):
        line = (
            f"{THIS_SITE}: column {part.name!r} has mean {here.mean:.4g} and standard deviation {here.deviation:.3g}, "
            f"the other sites together {others.mean:.4g} and {others.deviation:.3g}; {_warnings.CHECK_UNIT}"
        )
        flag = "far" if rules.is_far(here, others, is_time=is_time) else "nearly_far"
        yield flag, line


def _other_sites(here: Sample, total: PooledColumn) -> Sample | None:
    """Return the numbers of the other sites; ``None`` unless they vary."""
    count = total.counted - here.rows
    if count <= 0:
        return None
    offset = here.mean - total.mean
    squares = total.counted * total.deviation**2
    # The sum of squares of all rows, less that within this site and that between this site and the others.
    other_squares = squares - here.rows * (here.deviation**2 + offset**2 * total.counted / count)
    other_deviation = math.sqrt(other_squares / count) if other_squares > _ROUNDING * squares else 0.0
    other_mean = total.mean - offset * here.rows / count
    return Sample(count, other_mean, other_deviation) if other_deviation else None


def _describe_levels(total: PooledColumn, site: str) -> str:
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
        if position != _OUTCOME_POSITION and raised.get("meant") == sites:
            meant.append(name)
        if "sparse" in raised:
            findings.warnings.append(_warnings.sparse(SOME_SITE, name, blank))
        if Sign.MISSING_CODE in raised:  # it explains a distant mean
            findings.errors.append(_warnings.missing_code(SOME_SITE, name))
        elif counts["own_file"]:  # otherwise the sites partition one file, and differ by design
            _judge_differences(findings, name, total, raised, sites)
    findings.notes += _warnings.per_unit(by_column, design)
    if blank.time and counts["time_code"]:
        findings.errors.append(_warnings.missing_code(SOME_SITE, repr(blank.time.name)))
    if counts["empty_event"]:
        findings.errors.append(_warnings.empty_event(SOME_SITE, repr(blank.label.name)))
    if counts["repeated"]:
        findings.errors.append(_warnings.repeated(SOME_SITE, names=(), design=design))
    if counts["split"]:
        findings.errors.append(_warnings.unused_split(SOME_SITE, "a column"))
    if counts["reader"]:
        problem = "the data may not be read as they are meant"
        findings.warnings.append(f"{SOME_SITE}: {problem}; that site's log has the warning")
    if any(counts[f"unmatched/{bucket}"] == sites for bucket in range(BUCKETS)):
        findings.errors.append(_warnings.unmatched("a name", meant))
    return findings


def _label_findings(blank: SiteSummary, counts: Mapping[str, int]) -> Findings:
    findings = Findings()
    label = repr(blank.label.name)
    findings.errors += [text.format(blank.label.name) for kind, text in MISCOUNTED.items() if counts.get(kind)]
    if not counts["own_file"]:
        return findings
    if sites_with_negatives := counts.get("negative"):
        sites_per_label = {counts[f"negative/{bucket}"] for bucket in range(BUCKETS)}
        if max(sites_per_label) < sites_with_negatives:
            findings.errors.append(f"the label {label} is coded differently: {_warnings.NO_COMMON_NEGATIVE}")
        elif any(0 < count <= counts["no_events"] for count in sites_per_label):
            # Perhaps only the sites without events have this label, as their word for the event.
            findings.errors.append(_warnings.missed_events(SOME_SITE, label))
    if absent := [level.name for level in blank.outcome.levels if counts[f"absent/{level.key}"]]:
        if blank.design.data_set:  # images or texts
            findings.warnings.append(examples.absent(SOME_SITE, blank.design, absent))
        else:
            findings.warnings.append(_warnings.absent(SOME_SITE, label, absent))
    return findings


def _judge_differences(
    findings: Findings, name: str, total: PooledColumn, raised: Mapping[str, int], sites: int
) -> None:
    """Add the findings about how sites differ in a column, given the total of each flag that was raised."""
    packed = raised.get("coding", 0)
    codings = []
    for coding in CODINGS:
        packed, sites_with_coding = divmod(packed, 1 << _CODING_BITS)
        if sites_with_coding:
            codings.append(coding)
    if line := _warnings.other_codes(name, dict.fromkeys(codings, "one or more sites")):
        findings.errors.append(line)
        return
    values = _describe_levels(total, SOME_SITE)
    # Sites may have their own wards. But if three or more divide the levels in halves, two of them agree.
    if "short" in raised or 2 < raised.get("half", 0) == raised.get("varies"):
        findings.errors.append(_warnings.other_words(name, values))
        return
    if 0 < raised.get("digits", 0) < sites:  # if all differ from the manifest, they agree with each other
        findings.errors.append(_warnings.other_digits(name, _DIGITS.format(SOME_SITE)))
    if "constant" in raised and "varies" in raised:  # it moves the totals, from which the others may then be far
        findings.errors.append(_warnings.constant(SOME_SITE, name))
    elif "far" in raised or raised.get("nearly_far", 0) > 1:
        findings.errors.append(_warnings.far(SOME_SITE, name))
    findings.warnings += _warnings.differences(name, values, raised, raised.get("lacks", 0))
