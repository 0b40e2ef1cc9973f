"""Compare one site with the totals of all, and turn the sum of the sites' flags into the survey's findings.

A server may invent the totals. So a flag depends only on the summary that the site would tell in a plain survey, and
no totals make a function here fail: a failure is not masked.
"""

import math
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from typing import Annotated, Final, NamedTuple

from pydantic import Field

from fedjob_protocol.errors import shortened
from fedjob_protocol.sums import LARGEST
from fedjob_protocol.tables import _rules
from fedjob_protocol.tables._rules import SOME_SITE
from fedjob_protocol.tables.columns import level_rows, spread
from fedjob_protocol.tables.mismatches import Findings
from fedjob_protocol.tables.summary import MAX_LEVELS, ColumnSummary, Count, Key, Kind, Outcome, SiteSummary

THIS_SITE: Final = "this site"
COLUMN_FLAGS: Final = ("sparse", "constant", "spelling", "far", "nearly_far")
NEARLY_FAR: Final = 0.7
"""Sites with the same mistake pull the totals towards each other. So two sites at this share of a limit count too."""
LABEL_BUCKETS: Final = 256
"""The manifest need not list the labels that count as no, so they are counted by one byte of their hash."""
_ROUNDING: Final = 1e-9


class PooledColumn(NamedTuple):
    """A column over all sites."""

    counted: Count
    mean: Annotated[float, Field(ge=-LARGEST, le=LARGEST)]
    deviation: Annotated[float, Field(ge=0, le=LARGEST)]
    rows: Annotated[dict[Key, Count], Field(max_length=MAX_LEVELS)]
    """By value of a category."""


def pooled_columns(total: SiteSummary) -> tuple[PooledColumn, ...]:
    """Return the outcome, then the other columns."""
    return tuple(
        PooledColumn(part.counted, *spread([part]), dict(level_rows([part])) if part.kind is Kind.CATEGORY else {})
        for part in (total.outcome, *total.columns)
    )


def flag_layout(blank: SiteSummary) -> list[str]:
    """Return the names of all flags. Those of a column begin with its position, which is 0 for the outcome."""
    names = ["own_file", *(f"absent/{level.key}" for level in blank.outcome.levels)]
    names += [f"{at}/{flag}" for at in range(len(blank.columns) + 1) for flag in COLUMN_FLAGS]
    if blank.design.positive is not None and blank.design.classes is None:
        names += ["negative", *(f"negative/{bucket}" for bucket in range(LABEL_BUCKETS))]
    return names


def site_flags(own: SiteSummary, pooled: Sequence[PooledColumn]) -> dict[str, str | None]:
    """Return the flags that a site raises, each with the warning for its owner, if it is one."""
    flags: dict[str, str | None] = {} if own.is_partition else {"own_file": None}
    for key in _rules.negative_labels(own.label, own.design):
        flags |= dict.fromkeys(["negative", f"negative/{sha256(key.encode()).digest()[0]}"])
    for key in sorted(pooled[0].rows.keys() - {at.key for at in own.outcome.levels if at.rows >= own.min_cell}):
        flags[f"absent/{key}"] = _rules.absent_warning(THIS_SITE, repr(own.outcome.name), [key])
    if own.design.outcome is Outcome.VALUES:
        flags |= {f"0/{flag}": line for flag, line in _distance(own.outcome, pooled[0])}
    for at, (part, total) in enumerate(zip(own.columns, pooled[1:], strict=True), 1):
        flags |= {f"{at}/{flag}": line for flag, line in _column_flags(own, part, total)}
    return flags


def _column_flags(own: SiteSummary, part: ColumnSummary, total: PooledColumn) -> Iterator[tuple[str, str]]:
    name = repr(part.name)
    if _rules.is_sparse(part, own.rows):
        yield "sparse", _rules.sparse_warning(THIS_SITE, name, own.design)
    if part.kind is Kind.CATEGORY:
        is_constant = len(total.rows) > 1 and _rules.has_one_level(part)
        if _rules.shares_no_level(part, total.rows):
            yield "spelling", _spelling_warning(THIS_SITE, name, total)
    else:
        is_constant = total.deviation > 0 and _rules.has_one_number(part)
        yield from _distance(part, total)
    if is_constant:
        yield "constant", _rules.constant_warning(THIS_SITE, name)


def _distance(part: ColumnSummary, total: PooledColumn) -> Iterator[tuple[str, str]]:
    own, others = spread([part]), _without(part, total)
    is_yes_or_no = math.isclose(total.deviation**2, total.mean * (1 - total.mean), rel_tol=_ROUNDING)
    if own[1] and others and not is_yes_or_no and _rules.is_far(own, others, NEARLY_FAR):
        line = (
            f"{THIS_SITE}: column {part.name!r} has mean {own[0]:.4g} and standard deviation {own[1]:.3g}, "
            f"the other sites together {others[0]:.4g} and {others[1]:.3g}; {_rules.CHECK_UNIT}"
        )
        yield "far" if _rules.is_far(own, others) else "nearly_far", line


def _without(part: ColumnSummary, total: PooledColumn) -> tuple[float, float] | None:
    """Return mean and standard deviation of the other sites; ``None`` unless their numbers vary."""
    (mean, deviation), count = spread([part]), total.counted - part.counted
    if count <= 0:
        return None
    offset, squares = mean - total.mean, total.counted * total.deviation**2
    left = squares - part.counted * (deviation**2 + offset**2 * total.counted / count)
    width = math.sqrt(left / count) if left > _ROUNDING * squares else 0.0
    return (total.mean - offset * part.counted / count, width) if width else None


def _spelling_warning(site: str, name: str, total: PooledColumn) -> str:
    values = shortened([key[:30] for key in total.rows], 8)
    return f"column {name} has {values}, of which {site} shares none with the others; {_rules.SPELL_ALIKE}"


def flagged(blank: SiteSummary, pooled: Sequence[PooledColumn], counts: Mapping[str, int], sites: int) -> Findings:
    """Return the findings, given the number of sites that have raised each flag."""
    findings, label = Findings(), repr(blank.label.name)
    are_apart = counts["own_file"] > 0  # the parts of one file differ by design
    if are_apart:
        having = counts.get("negative")
        if having and all(counts[f"negative/{bucket}"] < having for bucket in range(LABEL_BUCKETS)):
            findings.errors.append(f"the label {label} is coded differently: {_rules.NO_COMMON_NEGATIVE}")
        if absent := [level.name for level in blank.outcome.levels if 0 < counts[f"absent/{level.key}"] < sites]:
            findings.warnings.append(_rules.absent_warning(SOME_SITE, label, absent))
    for at, (part, total) in enumerate(zip((blank.outcome, *blank.columns), pooled, strict=True)):
        raised, name = {flag: counts[f"{at}/{flag}"] for flag in COLUMN_FLAGS}, repr(part.name)
        if raised["sparse"]:
            findings.warnings.append(_rules.sparse_warning(SOME_SITE, name, blank.design))
        findings.warnings += _differences(name, total, raised) if are_apart else ()
    return findings


def _differences(name: str, total: PooledColumn, raised: Mapping[str, int]) -> Iterator[str]:
    if raised["spelling"]:
        yield _spelling_warning(SOME_SITE, name, total)
    if raised["far"] or raised["nearly_far"] > 1:
        yield (
            f"{SOME_SITE}: column {name} has a mean or standard deviation far from that of the others, as its own "
            f"log shows; {_rules.CHECK_UNIT}"
        )
    if raised["constant"]:
        yield _rules.constant_warning(SOME_SITE, name)
