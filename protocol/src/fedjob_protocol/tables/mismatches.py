"""Find where the tables of the sites differ. Each finding names site and column.

It is an error if the model would be wrong, and a warning if the sites' patients may simply differ.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import Final

from pydantic.alias_generators import to_camel

from fedjob_protocol._models import model_traits
from fedjob_protocol.errors import shortened
from fedjob_protocol.tables import _rules
from fedjob_protocol.tables.columns import BySite, by_column, in_order, is_left_out, level_rows, spread
from fedjob_protocol.tables.summary import (
    MIN_CELL,
    NO,
    UNUSABLE,
    YES,
    ColumnSummary,
    Design,
    Kind,
    Leak,
    Outcome,
    SurveyedSite,
)

FAR_MEAN: Final = _rules.FAR_MEAN
FAR_SPREAD: Final = _rules.FAR_SPREAD
OTHER_UNIT: Final = _rules.OTHER_UNIT
_IGNORE: Final = _rules.IGNORE
_WORDS: Final = {Kind.DATE: "dates", Kind.IDENTIFIER: "identifiers", Kind.TEXT: "free text", Kind.EMPTY: "no values"}
_SETTINGS: Final = {
    "drops_missing": "missing",
    "is_balanced": "classWeights",
    "outcome": "the kind of label",
    "roles": "label, time or event",
}


@dataclass(slots=True)
class Findings:
    """Messages by their weight."""

    errors: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def compare(sites: Sequence[SurveyedSite], model: str | None) -> Findings:
    """Compare the summaries; ``model`` is the name of a built-in one."""
    found = Findings(errors=[*other_designs(sites)], notes=[*_guesses(sites)])
    if found.errors:
        return found
    design, labels = sites[0].summary.design, {site.name: site.summary.label for site in sites}
    are_apart = len(sites) > 1 and not all(site.summary.is_partition for site in sites)
    if design.outcome is Outcome.NONE:
        if holding := shortened([site.name for site in sites if site.summary.held_out], 5):
            found.warnings.append(f"{holding}: the analysis lacks the rows that heldOut or testPath holds out")
        found.errors += _unmatched_positive(sites, design)
    elif design.outcome is Outcome.VALUES:
        found.warnings += _far_numbers(labels) if are_apart else ()
    elif problem := _label_problem(sites, labels, model, are_apart=are_apart):
        found.errors.append(f"the label {_name(labels)} has {_values(labels)}: {problem}")
    elif are_apart:
        found.warnings += _absent_classes(sites)
    columns = by_column(sites)
    for key, level in design.reference.items():
        known = level_rows(part for part in columns.get(key, {}).values() if part.kind is Kind.CATEGORY)
        if level not in known:
            remedy = f"use one of {shortened(in_order(known), 8)}" if known else "name a categorical column"
            found.errors.append(f"data.parameters.reference: {level!r} is no common value of {key!r}; {remedy}")
    for column in columns.values():
        if is_left_out(column):
            found.notes.append(_left_out(column))
        elif error := _column_error(sites, column, design):
            found.errors.append(f"column {_name(column)} {error}")
        else:
            found.warnings += _column_warnings(sites, column)
            found.warnings += _differences(column) if are_apart else ()
    return found


def _name(column: BySite) -> str:
    return repr(next(iter(column.values())).name)


def _sites(column: BySite, holds: Callable[[ColumnSummary], object]) -> str:
    return shortened([name for name, part in column.items() if holds(part)], 5)


def _grouped(pairs: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return each text once, with the sites that have it."""
    names: dict[str, list[str]] = {}
    for text, name in pairs:
        names.setdefault(text, []).append(name)
    return [(text, shortened(having, 5)) for text, having in names.items()]


def _values(column: BySite) -> str:
    def listed(part: ColumnSummary) -> str:
        return shortened([*(level.name[:30] for level in part.levels), *["rare values"] * part.has_rare], 8)

    groups = _grouped((listed(part) or "no values", name) for name, part in column.items())
    return shortened([f"{text} at {names}" for text, names in groups], 4, "; ")


def _guesses(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    for note, names in _grouped((note, site.name) for site in sites for note in site.summary.notes):
        yield f"{names}: {note}"
    least = max(MIN_CELL, *(site.summary.min_cell for site in sites))  # the report quotes these notes
    for site in sites:
        for count, why in ((site.summary.without_label, "without a label"), (site.summary.incomplete, "with gaps")):
            if count:
                yield f"{site.name}: {count if count >= least else f'fewer than {least}'} rows {why} are left out"


def other_designs(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    """Yield an error for each setting in which the sites differ."""
    for setting in Design.model_fields:
        groups = _grouped((str(getattr(site.summary.design, setting)), site.name) for site in sites)
        if len(groups) > 1:
            listed = shortened([f"{value} at {names}" for value, names in groups], 4, "; ")
            name = _SETTINGS.get(setting, to_camel(setting))
            yield f"the sites differ in {name}: {listed}; use the same in the job and in every site's policy"


# The label


def _label_problem(sites: Sequence[SurveyedSite], labels: BySite, model: str | None, *, are_apart: bool) -> str | None:
    design, told = sites[0].summary.design, set(level_rows(labels.values()))
    name_them = _rules.NAME_LABELS
    if design.positive is not None:
        outcomes = [site.summary.outcome for site in sites]
        if len(level_rows(outcomes)) < 2 and not any(part.has_rare for part in outcomes):
            return f"all rows count as the same class with positive {list(design.positive)}; correct that list"
        others = [_rules.negative_labels(part, design) for part in labels.values()]
        if are_apart and any(others) and not set.intersection(*filter(None, others)):
            return _rules.NO_COMMON_NEGATIVE
        return _weight_problem(design, {NO, YES})
    if design.outcome is Outcome.SURVIVAL:
        return None if told <= {NO, YES} else "list the values that mean an event in data.parameters.positive"
    classes = set(design.classes or told)
    if design.classes is None and (unknown := _sites(labels, lambda part: part.has_unknown)):
        return f"some labels at {unknown} are too rare to be named; {name_them}; for numbers use the model linear"
    could_have_all = (part.has_rare or len(part.levels) in (1, len(told)) for part in labels.values())
    if are_apart and design.classes is None and not any(could_have_all):
        return f"no site has all of them, so they may be coded differently; {name_them}"
    if len(classes) < 2:
        return "there is only one class, so there is nothing to learn"
    if model_traits(model).is_binary and len(classes) > 2:
        return f"{model} needs two; list those that count as yes in data.parameters.positive, or use softmax"
    return _weight_problem(design, classes)


def _unmatched_positive(sites: Sequence[SurveyedSite], design: Design) -> Iterator[str]:
    roles = design.roles or {}
    column = by_column(sites).get(roles.get("event") or roles.get("label", ""), {})
    is_told = column and not any(part.has_unknown for part in column.values())
    if design.positive and is_told and level_rows(column.values()).keys().isdisjoint(design.positive):
        yield f"column {_name(column)} has {_values(column)}, but positive is {list(design.positive)}; correct that"


def _weight_problem(design: Design, classes: set[str]) -> str | None:
    unknown = in_order(design.class_weights.keys() - classes)
    return f"classWeights names {unknown[0]!r}; use the classes {shortened(in_order(classes), 8)}" if unknown else None


def _absent_classes(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    outcomes = {site.name: site.summary.outcome for site in sites}
    names = {level.key: level.name for part in outcomes.values() for level in part.levels}
    for site, part in outcomes.items():
        if absent := [names[key] for key in in_order(names.keys() - {level.key for level in part.levels})]:
            yield _rules.absent_warning(site, _name(outcomes), absent)


# The other columns


def _left_out(column: BySite) -> str:
    kind = next((part.kind for part in column.values() if part.kind in UNUSABLE), Kind.EMPTY)
    remedy = "to use it, list it in data.parameters.categorical or numeric (a member does that in its policy)"
    hint = "" if kind is Kind.EMPTY else f"; {remedy}"
    where = _sites(column, lambda part: part.kind is kind)
    return f"column {_name(column)} is left out: it has {_WORDS[kind]} at {where}{hint}"


def _column_error(sites: Sequence[SurveyedSite], column: BySite, design: Design) -> str | None:
    if absent := [site.name for site in sites if site.name not in column]:
        return (
            f"of {_sites(column, bool)} is missing at {shortened(absent, 5)}; name it alike in all files, or {_IGNORE}"
        )
    words = _sites(column, lambda part: part.kind is Kind.CATEGORY)
    known = level_rows(part for part in column.values() if part.kind is Kind.CATEGORY)
    # Yes and no are numbers at a site that has no third answer.
    numbers = _sites(column, lambda part: part.kind is Kind.NUMBER and not any(at.key in known for at in part.levels))
    if words and numbers:
        return f"has words at {words} and numbers at {numbers}; code it alike, or list it in categorical or in ignore"
    if design.drops_missing and (empty := _sites(column, lambda part: part.kind is Kind.EMPTY)):
        return f"is empty at {empty}, so missing: Drop would leave no row there; use Fill, or {_IGNORE}"
    if {part.leak for part in column.values()} - {None} == {Leak.REPEATS}:
        return f"gives the label away: it repeats it at {_sites(column, lambda part: part.leak)}; {_IGNORE}"
    return None


def _column_warnings(sites: Sequence[SurveyedSite], column: BySite) -> Iterator[str]:
    name, fills = _name(column), sites[0].summary.design.outcome is not Outcome.NONE
    if telling := _sites(column, lambda part: part.leak in (Leak.SEPARATES, Leak.REPEATS)):
        yield f"{telling}: column {name} gives the label away; if it is not known before the outcome, {_IGNORE}"
    if sparse := [site.name for site in sites if _rules.is_sparse(column[site.name], site.summary.rows)]:
        yield _rules.sparse_warning(shortened(sparse, 5), name, sites[0].summary.design)
    if (
        fills
        and any(part.missing for part in column.values())
        and (masked := _sites(column, lambda part: part.is_masked))
    ):
        yield f"{masked}: column {name} has numbers that are too rare to be told; the mean that fills gaps lacks them"
    if rare := _sites(column, lambda part: part.kind is Kind.CATEGORY and part.has_unknown):
        yield f"{rare}: column {name} has values that are rare at every site; together they are one category"


def _differences(column: BySite) -> Iterator[str]:
    parts, name = list(column.values()), _name(column)
    if any(part.kind is Kind.CATEGORY for part in parts):
        counts = level_rows(parts)
        flat = len(counts) > 1 and _sites(column, _rules.has_one_level)
        told = {site: part for site, part in column.items() if part.levels}
        if any(_rules.shares_no_level(part, counts) for part in parts):
            yield f"column {name} has {_values(told)}; {_rules.SPELL_ALIKE}"
    else:
        varies = spread(parts)[1] > 0
        flat = varies and _sites(column, _rules.has_one_number)
        yield from _far_numbers(column)
    if flat:
        yield _rules.constant_warning(flat, name)


def _far_numbers(column: BySite) -> Iterator[str]:
    """Compare each site with the median site, which one wrong site does not move; two sites with each other."""
    figures = {site: found for site, part in column.items() if (found := spread([part]))[1] > 0}
    if len(figures) < 2 or all(part.levels for part in column.values()):
        return
    first, *later = figures
    are_two = len(figures) == 2
    usual, width = figures[first] if are_two else map(median, zip(*figures.values(), strict=True))
    for site in later if are_two else figures:
        mean, deviation = figures[site]
        if _rules.is_far((mean, deviation), (usual, width)):
            yield (
                f"{site}: column {_name(column)} has mean {mean:.4g} and standard deviation {deviation:.3g}, "
                f"{first if are_two else 'the median site'} {usual:.4g} and {width:.3g}; {_rules.CHECK_UNIT}"
            )
