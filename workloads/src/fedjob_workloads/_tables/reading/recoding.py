"""Apply a file's value labels and the rules of ``recode``, before the cells are interpreted.

``data.parameters.recode`` lets a site adapt its file to a job without editing it. For example,
``weight: {from: wt_lb, missing: [999], factor: 0.4536}`` renames a column, empties a code, and converts the unit. Input
and result are a `Grid`. No rule can turn an identifier or a date into a usable column.

Value labels are those of SPSS, Stata and SAS, such as "male" for the code 1. Names and values are compared by their
keys. Yes and no have the keys of 1 and 0: `YES` and `NO`.
"""

import math
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Final

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.column_rule import Cell, ColumnRule
from fedjob_protocol._tables.keys import GAPS, folded, is_number, key_among, name_key, value_key
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Kind
from fedjob_workloads._tables.reading.codes import as_code, has_verbatim_codes, two_spellings_error
from fedjob_workloads._tables.reading.columns import Columns
from fedjob_workloads._tables.reading.grid import Arrow, Grid, as_numpy, distinct, is_text
from fedjob_workloads._tables.reading.objects import _without_mark, cells_of
from fedjob_workloads._tables.reading.options import FileFormat, Wanted

_SHARES: Final = {"Limit": 1.0, "Half": 0.5, "Sqrt2": math.sqrt(0.5), "Zero": 0.0, "Missing": math.nan}
"""By the choice for ``below`` or ``above``: the share of the limit that a cell such as ``<0.5`` becomes."""
_DECIMAL_COMMA: Final = re.compile(r"-?\d+,(?P<decimals>\d+)")


def recoded(grid: Grid, settings: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    """Return the grid with the names and values that the job sees; raise `ClientError`."""
    rules = _by_place(grid, settings.recode, wanted)
    grid = _with_stated_numbers(grid, rules, wanted)
    labelled_places = [place for place, facts in grid.facts.items() if facts.labels]
    for place in sorted({*rules, *labelled_places}):
        name, rule = rules.get(place, (grid.name(place), ColumnRule()))
        grid = grid.changed(place, rule=rule, rule_name=name)
        key = name_key(name)
        # A column that is no input may still tell which rows belong together, so its missing codes matter.
        is_visible = key not in wanted.ignored and wanted.knows(key)
        may_group = is_visible and (key in wanted.groups or rule.missing)
        is_patient_or_split = key in (wanted.group, wanted.split)
        if wanted.includes(key) or may_group or is_patient_or_split:
            grid = _recoded_column(grid, place, settings, wanted, notes)
        if place in rules and wanted.includes(key):
            parts = ", ".join(rule.model_dump(by_alias=True, exclude_defaults=True))
            if parts:
                notes.append(f"column {name!r} is read with a rule: {parts} (data.parameters.recode)")
    return _renamed(grid, {place: name for place, (name, rule) in rules.items() if rule.source is not None})


def _with_stated_numbers(grid: Grid, rules: Mapping[int, tuple[str, ColumnRule]], wanted: Wanted) -> Grid:
    """Let a database's texts count as numbers where the policy or the job says that they are."""
    for place in [place for place, facts in grid.facts.items() if facts.is_declared_text]:
        name, _ = rules.get(place, (grid.name(place), None))
        key = name_key(name)
        terms = (wanted.offered or {}).get(key)
        is_stated = key in wanted.numeric or (terms is not None and terms.kind is Kind.NUMBER)
        if is_stated and key not in wanted.categorical:
            note = "has different texts for one number, such as 1.1 and 1.10; if they are codes, make it a category"
            notes = (note,) if has_verbatim_codes(grid, place) else ()
            grid = grid.changed(place, is_declared_text=False, notes=notes)
    return grid


def _by_place(grid: Grid, rules: Mapping[str, ColumnRule], wanted: Wanted) -> dict[int, tuple[str, ColumnRule]]:
    """Return each rule with its name, by the place of the column that it reads; raise `ClientError`."""
    if not rules:
        return {}
    keys = grid.all_keys()
    by_place: dict[int, tuple[str, ColumnRule]] = {}
    for name, rule in sorted(rules.items()):
        source = name_key(name if rule.source is None else rule.source)
        where = f"data.parameters.recode.{name}"
        if source not in keys:
            is_withheld = not wanted.knows(name_key(name))
            if wanted.allows_idle_rules or is_withheld:
                continue
            if wanted.offered is not None:
                problem = f"the site's offer names {name_key(name)}, whose column the file lacks"
                raise RefusedError(f"data: {problem}; give the file's name for it as `from` in the site's policy")
            remedy = "give the file's name for it as `from`, or move the rule to the groups that have the column"
            raise DataError(f"has no column {source!r} for {where}; it has {shortened(keys, 20)}; {remedy}")
        if source != name_key(name) and source in wanted.ignored:
            raise DataError(f"{where} renames column {source!r}, which ignore lists; remove one of the two")
        if keys.count(source) > 1:
            raise DataError(f"has two columns {source!r} for {where}; name all in data.parameters.columns")
        if (place := keys.index(source)) in by_place:
            other_name, _ = by_place[place]
            raise DataError(f"{where} and the rule for {other_name!r} both read column {source!r}; join them")
        by_place[place] = name, rule
    return by_place


def _renamed(grid: Grid, new: Mapping[int, str]) -> Grid:
    if not new:
        return grid
    taken = set(map(name_key, new.values()))
    names = list(map(grid.name, range(len(grid.columns))))
    for place, name in enumerate(names):
        if place not in new and name_key(name) in taken:
            raise DataError(f"has a column {name!r} already; give that another name too in data.parameters.recode")
        if place in new:
            grid = grid.changed(place, former_name=name)
    return replace(grid, names=[new.get(place, name) for place, name in enumerate(names)])


def _recoded_column(grid: Grid, place: int, settings: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    """Return the grid with one column's labels and rule applied."""
    rule = grid.facts_of(place).rule
    name = grid.facts_of(place).rule_name
    original = grid
    key = name_key(name)
    terms = (wanted.offered or {}).get(key)  # the statement of the site's policy about this column
    # The policy's kind decides between codes and labels, so that its categories mean the same in every job.
    if terms and terms.kind:
        wants_numbers = terms.kind is Kind.NUMBER
    else:
        wants_numbers = key in wanted.numeric and key not in wanted.categorical
    converts = bool(rule.below or rule.above or rule.factor != 1 or rule.shift)
    grid = _replaced(original, place, settings, uses_labels=True)
    kind = Kind.DATE if rule.dates or rule.last_year else None
    with suppress(DataError):  # a cell such as <0.5 fails here; if it is not converted below, it fails again later
        kind = kind or Columns(grid, settings, notes=[]).read(place).kind
    needs_codes = (wants_numbers or converts) and _has_words(grid, place)
    if rule.codes or needs_codes:
        grid = _replaced(original, place, settings, uses_labels=False)
    if converts:
        # Notes and errors must not tell the file's own name of an offered column.
        names = grid.names
        if terms:
            names = [name if other == place else grid.name(other) for other in range(len(grid.columns))]
        converted = _converted(replace(grid, names=names), place, settings, notes)
        grid = replace(converted, names=grid.names)
    # An identifier stays one under another name or unit, or as a code.
    return grid.changed(place, kind=kind) if kind in UNUSABLE else grid


def _has_words(grid: Grid, place: int) -> bool:
    """Return whether the labels are neither numbers nor yes and no, whichever of them occur at this site."""
    facts = grid.facts_of(place)
    keys = {key_among(value_key(label), (YES, NO)) for label in facts.labels.values()} - GAPS
    are_answers = keys >= {YES, NO}
    return facts.is_labelled and not are_answers and not all(map(is_number, keys))


def _key(text: str, settings: FileFormat) -> str:
    """Return the key of a cell, with 1,5 as 1.5. Since 1,500 may be thousands, it needs ``decimal`` to be set."""
    match = _DECIMAL_COMMA.fullmatch(text.strip())
    has_decimal_comma = match and (settings.decimal == "," or len(match["decimals"]) != 3)
    return value_key(text.replace(",", ".") if has_decimal_comma else text)


def _replaced(grid: Grid, place: int, settings: FileFormat, *, uses_labels: bool) -> Grid:
    """Apply ``missing`` and ``values``. With ``uses_labels``, the other codes become their labels, if all have one."""
    facts = grid.facts_of(place)
    cells = grid.columns[place]
    rule = facts.rule
    labels = facts.labels
    if not (labels or rule.values or rule.missing):
        return grid
    distinct_cells, codes = distinct(cells)
    texts = distinct_cells.to_pylist()
    keys = [_key(text, settings) for text in texts]
    if has_verbatim_codes(grid, place):  # a rule for 250.1 must not hit 250.10
        exact = {**rule.values, **dict.fromkeys(map(str, rule.missing), "")}
        by_spelling = {folded(as_code(old)): value for old, value in exact.items()}
        replacements = [by_spelling.get(folded(as_code(text))) for text in texts]
    else:
        replacements = _replacements(texts, keys, rule, labels, settings)
        _refuse_half_named(grid, place)
    unreplaced = {key for key, value in zip(keys, replacements, strict=True) if key and value is None}
    all_have_labels = bool(unreplaced) and unreplaced <= labels.keys()
    is_labelled = uses_labels and len(labels) > 1 and all_have_labels
    kept = texts
    if is_labelled:
        kept = [labels.get(key, "") for key in keys]
    elif not is_text(cells):
        kept = [float(text) if text else "" for text in texts]
    values = [old if value is None else _cell(value, cells) for old, value in zip(kept, replacements, strict=True)]
    notes = facts.notes
    if uses_labels and not is_labelled and not unreplaced.isdisjoint(labels):
        notes += (
            "has labels for only some values, so its codes are used; list any codes for a missing value under missing",
        )
    return grid.changed(place, cells_of(values, settings).take(codes), is_labelled=is_labelled, notes=notes)


def _refuse_half_named(grid: Grid, place: int) -> None:
    """Refuse a rule that names only one of 250.1 and 250.10, since it would give both that name."""
    cells = grid.columns[place]
    values = {as_code(old): new for old, new in grid.facts_of(place).rule.values.items()}
    named = [old for old, new in values.items() if "." in value_key(old) and not is_number(value_key(new))]
    if not named or not is_text(cells):
        return
    texts, _ = distinct(cells)
    for old in named:
        for text in map(as_code, texts.to_pylist()):
            if text not in values and is_number(text) and value_key(text) == value_key(old):
                raise two_spellings_error(grid, place, (old, text))


def _replacements(
    texts: list[str], keys: list[str], rule: ColumnRule, labels: Mapping[str, str], settings: FileFormat
) -> list[Cell | None]:
    """Return the new value for each text: "" if it is missing, ``None`` if it stays. Rules name codes or labels."""
    by_code: dict[str, Cell] = {}
    if labels:
        by_code = {value_key(cell): "" for cell in settings.missing_values or ()}
    by_code |= {_key(old, settings): value for old, value in rule.values.items()}
    by_code |= {_key(str(cell), settings): "" for cell in rule.missing}

    # If a file has 1 for no and 2 for yes, a rule for "yes" must not hit the code 1, although both have one key.
    by_spelling: dict[str, Cell] = {_spelt_key(old): value for old, value in rule.values.items()}
    by_spelling |= {_spelt_key(cell): "" for cell in rule.missing}
    if labels:
        by_code = {key: value for key, value in by_code.items() if key not in (YES, NO) or key in by_spelling}
    label_keys = {code: _spelt_key(label) for code, label in labels.items()}
    by_label = {code: by_spelling.get(key) for code, key in label_keys.items() if not is_number(key)}

    exact = {as_code(old): value for old, value in rule.values.items()}
    replacements: list[Cell | None] = []
    for key, text in zip(keys, texts, strict=True):
        value = by_code.get(key, by_label.get(key))
        word = as_code(labels.get(key, text))
        if value not in (None, "") and (not labels or not is_number(value_key(word))):
            value = exact.get(word, value)  # the rules for AA, Aa and aa have one key, so the exact one wins
        replacements.append(value)
    return replacements


def _spelt_key(cell: Cell) -> str:
    """Return the key of a value, but keep yes and no apart from 1 and 0."""
    key = value_key(cell)
    return {YES: "yes", NO: "no"}.get(key, key) if str(cell).strip().isalpha() else key


def _cell(value: Cell, among: Arrow) -> str | float:
    """Return a rule's value as a cell of a column. Among texts, 2.5 is 25e-1, which suits either decimal mark."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, str):
        return value
    return _without_mark(float(value)) if is_text(among) else float(value)


def _converted(grid: Grid, place: int, settings: FileFormat, notes: list[str]) -> Grid:
    """Apply the rules for values beyond a limit, and then the unit."""
    facts = grid.facts_of(place)
    cells = grid.columns[place]
    shares = np.ones(grid.rows)
    rule = facts.rule
    for signs, choice in (("<≤", rule.below), (">≥", rule.above)):
        if choice and is_text(cells):
            pattern = rf"^\s*[{signs}]=?\s*([-+.,]*\d)"
            shares[as_numpy(pc.match_substring_regex(cells, pattern))] = _SHARES[choice]
            cells = pc.replace_substring_regex(cells, pattern, r"\1")
    values = Columns(grid.changed(place, cells), settings, notes).read(place, Kind.NUMBER).values * shares
    keeps_unit = rule.factor == 1 and not rule.shift
    if not keeps_unit:
        # Rounded to 15 digits, 57 times 0.01 equals the 0.57 of another site, and not 0.5700000000000001.
        numbers, codes = np.unique(values, return_inverse=True)
        values = np.array([float(f"{number * rule.factor + rule.shift:.15g}") for number in numbers.tolist()])[codes]
    title = facts.title if keeps_unit else ""
    return grid.changed(
        place, pa.array(values, mask=np.isnan(values)), title=title, is_labelled=False, is_converted=True
    )
