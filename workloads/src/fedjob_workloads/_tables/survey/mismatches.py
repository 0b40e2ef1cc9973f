"""Find where the tables of the sites differ, from the summaries that they send before round 1.

Each finding names site and column. It is an error if the model may be wrong, until the column is corrected or declared
as checked. `BySite` holds all parts of a column. Sites that partition one file differ by design.

A summary omits rare values; they are *unknown* if no other site names them.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from statistics import median
from typing import Final

from pydantic.alias_generators import to_camel

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._statistics.interface import Findings
from fedjob_protocol._tables.keys import in_order, near_names
from fedjob_protocol._tables.summary import (
    MIN_CELL,
    NO,
    UNUSABLE,
    YES,
    ColumnSummary,
    Design,
    Kind,
    Leak,
    Outcome,
    Sign,
    SiteSummary,
    SurveyedSite,
)
from fedjob_workloads._tables.survey import examples as _examples
from fedjob_workloads._tables.survey import open_label, rules
from fedjob_workloads._tables.survey import warnings as _warnings
from fedjob_workloads._tables.survey.columns import BySite, by_column, filled_columns, is_left_out, level_rows, spread
from fedjob_workloads._tables.survey.events import event_problems
from fedjob_workloads._tables.survey.rules import CODINGS, ENOUGH_ROWS, Sample
from fedjob_workloads._tables.survey.warnings import RECODE, leave_out

_WORDS: Final = {Kind.DATE: "dates", Kind.IDENTIFIER: "identifiers", Kind.TEXT: "free text", Kind.EMPTY: "no values"}
_SETTINGS: Final = {
    "data_set": "the data set",
    "drops_missing": "missing",
    "is_balanced": "classWeights",
    "outcome": "the kind of label",
    "roles": "label, time or event",
}


def compare(sites: Sequence[SurveyedSite], model: str | None) -> Findings:
    """Compare the summaries; ``model`` is the name of a built-in one."""
    findings = Findings(errors=[*other_designs(sites)], notes=[*_reading_notes(sites)])
    if findings.errors:
        return findings
    of_readers = _sites_by_text((line, site.name) for site in sites for line in site.summary.warnings or ())
    findings.warnings += [f"{names}: {line}" for line, names in of_readers]
    are_apart = len(sites) > 1 and not all(site.summary.is_partition for site in sites)
    _compare_labels(findings, sites, model, are_apart=are_apart)
    _compare_inputs(findings, sites, model, are_apart=are_apart)
    return findings


def _compare_labels(findings: Findings, sites: Sequence[SurveyedSite], model: str | None, *, are_apart: bool) -> None:
    design = sites[0].summary.design
    labels = {site.name: site.summary.label for site in sites}
    if design.data_set:  # images or texts
        if problem := _examples.label_problem(sites, are_apart=are_apart):
            findings.errors.append(f"the classes are {_describe_levels(labels)}: {problem}")
        findings.warnings += _examples.warnings(sites, are_apart=are_apart)
        findings.notes += _examples.spellings(sites)
    elif design.outcome is Outcome.NONE:
        if holding := shortened([site.name for site in sites if site.summary.held_out], 5):
            findings.warnings.append(f"{holding}: the analysis lacks the rows that heldOut or testPath holds out")
        findings.errors += _unmatched_positive(sites, design)
    elif design.outcome is Outcome.VALUES:
        _judge_flags(findings, labels, sites[0].summary, _flags(sites, labels), are_apart=are_apart)
    elif problem := _label_problem(sites, labels, model, are_apart=are_apart):
        findings.errors.append(f"the label {_name(labels)} has {_describe_levels(labels)}: {problem}")
    else:
        findings.errors += _event_problems(labels, design, model)
        if are_apart:
            findings.errors += _other_digits(labels)
            findings.errors += _missed_events(sites)
            findings.warnings += _absent_classes(sites)
    findings.warnings += open_label.warnings(sites)
    findings.notes += open_label.notes(sites)


def _compare_inputs(findings: Findings, sites: Sequence[SurveyedSite], model: str | None, *, are_apart: bool) -> None:
    design = sites[0].summary.design
    columns = by_column(sites)
    findings.errors += _unknown_references(sites, columns)
    flags_by_column = {}
    for column in columns.values():
        if error := _dot_error(column, design):
            findings.errors.append(f"column {_name(column)} {error}")
        elif is_left_out(column):
            # Trees take raw inputs, and promise the same model however the rows are spread over sites. That fails if
            # one site's rows alone make a column unusable, so it deserves a warning.
            is_usable_somewhere = any(part.kind in (Kind.NUMBER, Kind.CATEGORY) for part in column.values())
            deserves_warning = is_usable_somewhere and model_traits(model).takes_raw_inputs
            lines = findings.warnings if deserves_warning else findings.notes
            lines.append(_why_left_out(column))
        elif error := _column_error(sites, column, design):
            findings.errors.append(f"column {_name(column)} {error}")
        else:
            flags = _flags(sites, column)
            flags_by_column[_name(column)] = flags
            _judge_leaks(findings, column, design, are_apart=are_apart)
            findings.warnings += _column_warnings(sites, column)
            _judge_flags(findings, column, sites[0].summary, flags, are_apart=are_apart)
    findings.errors += _table_errors(sites)
    findings.errors += _unmatched_ignores(sites, columns)
    findings.warnings += _table_warnings(sites, model)
    findings.notes += _warnings.per_unit(flags_by_column, design)


def _name(column: BySite) -> str:
    return repr(next(iter(column.values())).name)


def _sites_where(column: BySite, holds: Callable[[ColumnSummary], object]) -> str:
    """List the sites whose part meets a condition, as text that is empty if there are none."""
    return shortened([name for name, part in column.items() if holds(part)], 5)


def _sites_by_text(pairs: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Return each text once, with the sites that have it."""
    names: dict[str, list[str]] = {}
    for text, name in pairs:
        names.setdefault(text, []).append(name)
    return [(text, shortened(having, 5)) for text, having in names.items()]


def _describe_levels(column: BySite, least: int = 1) -> str:
    """Describe the levels with ``least`` rows or more, as in ``f, m at north; female, male at south``."""

    def listed(part: ColumnSummary) -> str:
        names = [level.name[:30] for level in part.levels if level.rows >= least]
        if part.has_rare or len(names) < len(part.levels):
            names.append("rare values")
        return shortened(names, 8)

    groups = _sites_by_text((listed(part) or "no values", name) for name, part in column.items())
    return shortened([f"{text} at {names}" for text, names in groups], 4, "; ")


def _reading_notes(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    """Yield what the sites have guessed about their files, and how many rows they leave out."""
    for note, names in _sites_by_text((note, site.name) for site in sites for note in site.summary.notes):
        yield f"{names}: {note}"
    # The report quotes these notes, so they hide small counts by the strictest site's limit, or by the default one.
    least = max(MIN_CELL, *(site.summary.min_cell for site in sites))
    for site in sites:
        for count, why in (
            (site.summary.without_label, "without a label"),
            (site.summary.incomplete, "with missing values"),
        ):
            if count:
                reported = count if count >= least else f"fewer than {least}"
                yield f"{site.name}: {reported} {_examples.noun(site.summary.design)} {why} are left out"


def other_designs(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    """Yield an error for each setting in which the sites differ."""
    for setting in Design.model_fields:
        groups = _sites_by_text((str(getattr(site.summary.design, setting)), site.name) for site in sites)
        if len(groups) > 1:
            listed = shortened([f"{value} at {names}" for value, names in groups], 4, "; ")
            name = _SETTINGS.get(setting, to_camel(setting))
            yield f"the sites differ in {name}: {listed}; use the same in the job and in every site's policy"


def _unknown_references(sites: Sequence[SurveyedSite], columns: Mapping[str, BySite]) -> Iterator[str]:
    design = sites[0].summary.design
    if design.has_formula and not any(site.summary.rows for site in sites):
        return  # a study's first round counts the rows, and says why there are none
    for key, level in design.reference.items():
        known = level_rows(part for part in columns.get(key, {}).values() if part.kind is Kind.CATEGORY)
        if level in known:
            continue
        if known:
            remedy = f"use one of {shortened(in_order(known), 8)}"
        elif key not in columns and (near := near_names(key, columns)):
            remedy = f"did you mean {near[0]!r}?"
        elif design.has_formula:
            remedy = "write factor() of it in the formula"
        else:
            remedy = "name a categorical column"
        yield f"data.parameters.reference: {level!r} is no common value of {key!r}; {remedy}"


def _table_errors(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    design = sites[0].summary.design
    times = {site.name: site.summary.time for site in sites if site.summary.time}
    if coded := _sites_where(times, lambda part: rules.has_sign(part, Sign.MISSING_CODE)):
        yield _warnings.missing_code(coded, _name(times))
    labels = {site.name: site.summary.label for site in sites}
    if empty := _sites_where(labels, lambda part: rules.has_sign(part, Sign.EMPTY_EVENT)):
        yield _warnings.empty_event(empty, _name(labels))
    if repeating := {site.name: site.summary.repeated for site in sites if site.summary.repeated}:
        names = sorted({repr(key) for keys in repeating.values() for key in keys})
        yield _warnings.repeated(shortened([*repeating], 5), names, design)
    splits = [(key, site.name) for site in sites if (key := site.summary.split_column)]
    yield from (_warnings.unused_split(names, f"column {key!r}") for key, names in _sites_by_text(splits))


def _table_warnings(sites: Sequence[SurveyedSite], model: str | None) -> Iterator[str]:
    if model_traits(model).is_regression:
        rows = sum(site.summary.rows for site in sites)
        gaps = {_name(column): sum(part.missing for part in column.values()) for column in filled_columns(sites)}
        if names := [name for name, missing in gaps.items() if rules.has_many_gaps(missing, rows)]:
            yield _warnings.filled(names)
    # patient_rows is positive if patients have several rows, and None if a site has not named their column.
    grouped = [site.name for site in sites if site.summary.patient_rows]
    ungrouped = [site.name for site in sites if site.summary.patient_rows is None and not site.summary.repeated]
    is_table = not sites[0].summary.design.data_set
    if grouped and ungrouped and is_table:
        yield _warnings.without_group(shortened(ungrouped, 5), shortened(grouped, 5))


def _unmatched_ignores(sites: Sequence[SurveyedSite], columns: Mapping[str, BySite]) -> Iterator[str]:
    """Find the names in ``ignore`` that no site has. The column that was meant would stay in the model."""
    ignored_but_absent = [set(site.summary.unmatched or ()) for site in sites]
    for key in sorted(set.intersection(*ignored_but_absent)):
        yield _warnings.unmatched(repr(key), [_name(columns[near]) for near in near_names(key, columns)])


# The label


def _label_problem(sites: Sequence[SurveyedSite], labels: BySite, model: str | None, *, are_apart: bool) -> str | None:
    design = sites[0].summary.design
    reported = set(level_rows(labels.values()))
    name_them = _warnings.NAME_LABELS
    if design.positive is not None:
        outcomes = [site.summary.outcome for site in sites]
        if len(level_rows(outcomes)) < 2 and not any(part.has_rare for part in outcomes):
            return f"all rows count as the same class with positive {list(design.positive)}; correct that list"
        negatives_by_site = [keys for part in labels.values() if (keys := rules.negative_labels(part, design))]
        if are_apart and negatives_by_site and not set.intersection(*negatives_by_site):
            return _warnings.NO_COMMON_NEGATIVE
        return _weight_problem(design, {NO, YES})
    if design.outcome is Outcome.SURVIVAL:
        return None if reported <= {NO, YES} else "list the values that mean an event in data.parameters.positive"
    classes = set(design.classes or reported)
    if design.classes is None and (unknown := _sites_where(labels, lambda part: part.has_unknown)):
        other = open_label.AS_VALUES if model_traits(model).has_open_label else "use the model linear"
        return f"some labels at {unknown} are too rare to be named; {name_them}; for numbers {other}"
    # A site with all labels shows that they are distinct, and one with rare labels may have all. A site with a single
    # label suggests that the sites differ by design.
    may_be_distinct = any(part.has_rare or len(part.levels) in (1, len(reported)) for part in labels.values())
    if are_apart and design.classes is None and not may_be_distinct:
        return f"no site has all of them, so they may be coded differently; {name_them}"
    if len(classes) < 2:
        return "there is only one class, so there is nothing to learn"
    if model_traits(model).is_binary and len(classes) > 2:
        return f"{model} needs two; list those that count as yes in data.parameters.positive, or use softmax"
    return _weight_problem(design, classes)


def _unmatched_positive(sites: Sequence[SurveyedSite], design: Design) -> Iterator[str]:
    """Yield an error if an analysis without a model has none of the values that ``positive`` lists."""
    roles = design.roles or {}
    outcome_key = roles.get("event") or roles.get("label", "")
    column = by_column(sites).get(outcome_key, {})
    are_all_named = bool(column) and not any(part.has_unknown for part in column.values())
    if design.positive and are_all_named and level_rows(column.values()).keys().isdisjoint(design.positive):
        levels = _describe_levels(column)
        yield f"column {_name(column)} has {levels}, but positive is {list(design.positive)}; correct that"


def _weight_problem(design: Design, classes: set[str]) -> str | None:
    unknown = in_order(design.class_weights.keys() - classes)
    return f"classWeights names {unknown[0]!r}; use the classes {shortened(in_order(classes), 8)}" if unknown else None


def _event_problems(labels: BySite, design: Design, model: str | None) -> Iterator[str]:
    name = next(iter(labels.values())).name
    reported = in_order(level_rows(labels.values()))
    if design.positive is not None:
        others = [key for key in reported if key not in design.positive]
        yield from event_problems(name, design.positive, others, is_stated=True)
        return
    traits = model_traits(model)
    classes = design.classes or reported
    is_binary = traits.is_binary or (traits.has_open_label and len(classes) == 2)
    if design.outcome is Outcome.SURVIVAL or is_binary:
        yield from event_problems(name, events=classes[1:], others=classes[:1], is_stated=False)


def _missed_events(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    without_events = {site.name: site.summary.label for site in sites if rules.may_miss_events(site.summary)}
    elsewhere = level_rows(site.summary.label for site in sites if site.name not in without_events)
    if having := _sites_where(without_events, lambda part: any(level.key not in elsewhere for level in part.levels)):
        yield _warnings.missed_events(having, _name(without_events))


def _absent_classes(sites: Sequence[SurveyedSite]) -> Iterator[str]:
    outcomes = {site.name: site.summary.outcome for site in sites}
    names = {level.key: level.name for part in outcomes.values() for level in part.levels}
    pooled = level_rows(outcomes.values())
    for site in sites:
        if absent := in_order(rules.lacking(site.summary, site.summary.outcome, pooled)):
            yield _warnings.absent(site.name, _name(outcomes), [names[key] for key in absent])


# The other columns


def _why_left_out(column: BySite) -> str:
    kind = next((part.kind for part in column.values() if part.kind in UNUSABLE), Kind.EMPTY)
    remedy = "to use it, list it in data.parameters.categorical or numeric (a site does that in its policy)"
    hint = "" if kind is Kind.EMPTY else f"; {remedy}"
    where = _sites_where(column, lambda part: part.kind is kind)
    return f"column {_name(column)} is left out: it has {_WORDS[kind]} at {where}{hint}"


def _dot_error(column: BySite, design: Design) -> str | None:
    """Describe a column that the dot of ``y ~ .`` stands for at only some sites.

    It cannot simply be left out, since those sites have already dropped the rows in which it is missing.
    """
    unused = {site: part for site, part in column.items() if part.kind in UNUSABLE or rules.has_sign(part, Sign.UNUSED)}
    if not design.has_formula or len(unused) in (0, len(column)):
        return None
    kind = next(iter(unused.values())).kind
    problem = f"has {_WORDS.get(kind, 'no values')} at {_sites_where(unused, lambda part: part.kind is kind)}"
    other = "" if kind is Kind.EMPTY else ", or list it in data.parameters.categorical or numeric"
    return f"{problem}, so the dot cannot stand for it; {leave_out(design)}{other}"


def _column_error(sites: Sequence[SurveyedSite], column: BySite, design: Design) -> str | None:
    if absent := [site.name for site in sites if site.name not in column]:
        remedy = f"give its name there as from in {RECODE}, or {leave_out(design)}"
        return f"of {shortened(list(column), 5)} is missing at {shortened(absent, 5)}; {remedy}"
    words = _sites_where(column, lambda part: part.kind is Kind.CATEGORY)
    known = level_rows(part for part in column.values() if part.kind is Kind.CATEGORY)

    def has_true_numbers(part: ColumnSummary) -> bool:
        # A site with only yes and no reads them as 1 and 0. These match the levels of a site that also has "unknown".
        return part.kind is Kind.NUMBER and not any(level.key in known for level in part.levels)

    with_rows = {site.name: column[site.name] for site in sites if site.summary.rows}
    if design.has_several_samples:
        with_rows = {site.name: column[site.name] for site in sites if column[site.name].missing < site.summary.rows}
    numbers = _sites_where(with_rows, has_true_numbers)
    if words and numbers:
        remedy = f"code it alike with {RECODE}, list it in categorical, or {leave_out(design)}"
        return f"has words at {words} and numbers at {numbers}; {remedy}"
    if design.drops_missing and (empty := _sites_where(column, lambda part: part.kind is Kind.EMPTY)):
        return f"is empty at {empty}, so missing: Drop would leave no row there; use Fill, or {leave_out(design)}"
    return None


def _judge_leaks(findings: Findings, column: BySite, design: Design, *, are_apart: bool) -> None:
    if telling := _sites_where(column, lambda part: part.leak in (Leak.SEPARATES, Leak.REPEATS)):
        # The parts of one file were recorded alike, so one without a leak shows that the others have theirs by chance.
        is_chance = not are_apart and any(part.leak is Leak.NONE for part in column.values())
        lines = findings.warnings if is_chance else findings.errors
        lines.append(_warnings.leak(telling, _name(column), design))


def _column_warnings(sites: Sequence[SurveyedSite], column: BySite) -> Iterator[str]:
    name = _name(column)
    design = sites[0].summary.design
    missing = sum(part.missing for part in column.values())
    rows = sum(site.summary.rows for site in sites)
    fills_missing = design.outcome is not Outcome.NONE and not sites[0].summary.keeps_gaps
    hiding = _sites_where(column, lambda part: part.hides_values and part.counted + part.missing >= ENOUGH_ROWS)
    if hiding and fills_missing and rules.has_many_gaps(missing, rows):
        problem = f"column {name} has numbers that are too rare to be told"
        yield f"{hiding}: {problem}; the mean that fills missing values lacks them"
    if rare := _sites_where(column, lambda part: part.kind is Kind.CATEGORY and part.has_unknown):
        if design.has_formula:
            yield f"{rare}: column {name} has values that are too rare to be named"
        else:
            yield f"{rare}: column {name} has values that are rare at every site; together they are one category"


def _flags(sites: Sequence[SurveyedSite], column: BySite) -> dict[str, list[str]]:
    """Return the names of the sites by flag."""
    total = rules.pooled_column(column.values())
    flags: dict[str, list[str]] = {}
    for site in sites:
        for flag in rules.column_flags(site.summary, column[site.name], total):
            flags.setdefault(flag, []).append(site.name)
    return flags


def _judge_flags(
    findings: Findings, column: BySite, summary: SiteSummary, flags: Mapping[str, list[str]], *, are_apart: bool
) -> None:
    name = _name(column)
    sites = {flag: shortened(names, 5) for flag, names in flags.items()}
    if "sparse" in sites:
        findings.warnings.append(_warnings.sparse(sites["sparse"], name, summary))
    if Sign.MISSING_CODE in sites:  # it moves mean and spread, so these are not compared
        findings.errors.append(_warnings.missing_code(sites[Sign.MISSING_CODE], name))
        return
    if not are_apart:
        return
    codings = {coding: [site for site, part in column.items() if part.coding == coding] for coding in CODINGS}
    if line := _warnings.other_codes(name, {coding: shortened(names, 5) for coding, names in codings.items() if names}):
        findings.errors.append(line)
        return
    values = _describe_levels({site: part for site, part in column.items() if part.levels}, least=MIN_CELL)
    if _has_other_words(column):
        findings.errors.append(_warnings.other_words(name, values))
        return
    findings.errors += _other_digits(column)
    findings.errors += _far_numbers(column, summary.design)
    if "constant" in sites and "varies" in sites:  # one that is constant everywhere, as a region, is meant to differ
        findings.errors.append(_warnings.constant(sites["constant"], name))
    findings.warnings += _warnings.differences(name, values, sites, lacking=len(flags.get("lacks", ())))


def _other_digits(column: BySite) -> Iterator[str]:
    """Yield an error for the first level that one site writes as 250.1, and another as 250.10."""
    first: dict[str, tuple[int, str]] = {}
    for site, part in column.items():
        names = {level.key: level.name for level in part.levels}
        for key, zeros in rules.trailing_zeros(part).items():
            here = f"{names[key]} at {site}"
            other_zeros, there = first.setdefault(key, (zeros, here))
            if zeros != other_zeros:
                yield _warnings.other_digits(_name(column), f"{there} and {here}")
                return


def _has_other_words(column: BySite) -> bool:
    """Return whether a site adds a mark to a level, or shares none with the others and has its own words for theirs.

    Sites may well have their own wards. So it takes as many levels, and two sites that agree or an abbreviation.
    """
    parts = [part for part in column.values() if part.kind is Kind.CATEGORY]
    sites = Counter(frozenset(level.key for level in part.levels) for part in parts)
    for part in parts:
        own = frozenset(level.key for level in part.levels)
        is_misspelt = any(key.rstrip(".,;:") in keys - own for key in own for keys in sites)  # female. for female
        if is_misspelt and not rules.has_sign(part, Sign.VALID_LEVELS):
            return True
        others = [keys for keys in sites if keys != own]
        has_rare_shared = part.has_rare and not part.has_unknown
        if not 1 < len(own) <= rules.FEW_LEVELS or has_rare_shared or any(own & keys for keys in others):
            continue
        for keys in others:
            has_words = any(letter.isalpha() for key in own | keys for letter in key)
            is_abbreviated = all(any(key.startswith(short) for key in keys) for short in own)
            is_declared = any(
                rules.has_sign(each, Sign.VALID_LEVELS) and {level.key for level in each.levels} in (own, keys)
                for each in parts
            )
            if len(keys) == len(own) and has_words and (sites[keys] > 1 or is_abbreviated) and not is_declared:
                return True
    return False


def _far_numbers(column: BySite, design: Design) -> Iterator[str]:
    """Compare each site with the median site, which one wrong site does not move; two sites with each other."""
    samples = {}
    for site, part in column.items():
        mean, deviation = spread([part])
        if deviation and part.counted >= MIN_CELL and not rules.has_sign(part, Sign.CHECKED):
            samples[site] = Sample(part.counted, mean, deviation)
    if len(samples) < 2 or rules.has_two_codes(rules.pooled_column(column.values())):
        return
    large = {site: sample for site, sample in samples.items() if sample.rows >= ENOUGH_ROWS}
    references = large or samples
    if len(references) > 2:
        rows, means, deviations = zip(*references.values(), strict=True)
        effective_rows = int(median(rows) * len(rows) / 2)  # a median is less precise than the mean of all rows
        other = "the median site"
        usual = Sample(effective_rows, median(means), median(deviations))
    else:
        other, usual = next(iter(references.items()))
    for site, here in samples.items():
        if not rules.is_far(here, usual, is_time=rules.has_sign(column[site], Sign.TIME)):
            continue
        # A small site's figures could reveal a patient. So could a study's, whose sums include rare numbers.
        hides_figures = design.has_formula or site not in large
        if hides_figures:
            yield _warnings.far(site, _name(column))
        else:
            yield (
                f"{site}: column {_name(column)} has mean {here.mean:.4g} and standard deviation {here.deviation:.3g}, "
                f"{other} {usual.mean:.4g} and {usual.deviation:.3g}; {_warnings.CHECK_UNIT}"
            )
