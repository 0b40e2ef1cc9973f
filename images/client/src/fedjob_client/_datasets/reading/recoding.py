"""Apply a file's value labels and the rules of ``recode``, before the cells are interpreted.

``data.parameters.recode`` lets a site adapt its file to a job without editing it. For example,
``weight: {from: wt_lb, missing: [999], factor: 0.4536}`` renames a column, empties a code, and converts the unit. Input
and result are a `Grid` of raw cells, in which a *place* is a column's position, and *facts* are its metadata. No rule
can turn an identifier or a date into a usable column.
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

from fedjob_client._datasets.reading.columns import Columns
from fedjob_client._datasets.reading.grid import Arrow, Grid, as_numpy, distinct, is_text
from fedjob_client._datasets.reading.keys import GAPS, key_among, name_key, value_key
from fedjob_client._datasets.reading.objects import _without_mark, cells_of
from fedjob_client._datasets.reading.options import Cell, ColumnRule, FileFormat, Wanted
from fedjob_client.errors import DataError, RefusedError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import is_number
from fedjob_protocol._tables.summary import NO, UNUSABLE, YES, Kind

_SHARES: Final = {"Limit": 1.0, "Half": 0.5, "Sqrt2": math.sqrt(0.5), "Zero": 0.0, "Missing": math.nan}
_DECIMAL_COMMA: Final = re.compile(r"-?\d+,(\d+)")


def recoded(grid: Grid, settings: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    """Return the grid with the names and values that the job sees; raise `ClientError`."""
    if settings.recode and not wanted.trusts_names:  # new names would turn the site's rules to other columns
        raise RefusedError("data: the site recodes this table, so only its policy may set columns")
    rules = _by_place(grid, settings.recode, wanted)
    for place in sorted({*rules, *(place for place, facts in grid.facts.items() if facts.labels)}):
        name, rule = rules.get(place, (grid.name(place), ColumnRule()))
        grid = grid.changed(place, rule=rule, rule_name=name)
        key = name_key(name)
        may_group = key not in wanted.ignored and wanted.knows(key) and (key in wanted.groups or rule.missing)
        if wanted.includes(key) or may_group or key in (wanted.group, wanted.split):
            grid = _column(grid, place, settings, wanted, notes)
        if place in rules and wanted.includes(key):
            parts = ", ".join(rule.model_dump(by_alias=True, exclude_defaults=True))
            if parts:
                notes.append(f"column {name!r} is read with a rule: {parts} (data.parameters.recode)")
    return _renamed(grid, {place: name for place, (name, rule) in rules.items() if rule.source is not None})


def _by_place(grid: Grid, rules: Mapping[str, ColumnRule], wanted: Wanted) -> dict[int, tuple[str, ColumnRule]]:
    keys = [name_key(grid.name(place)) for place in range(len(grid.columns) if rules else 0)]
    by_place: dict[int, tuple[str, ColumnRule]] = {}
    for name, rule in sorted(rules.items()):
        source = name_key(name if rule.source is None else rule.source)
        where = f"data.parameters.recode.{name}"
        if source not in keys:
            if wanted.allows_idle_rules or not wanted.knows(name_key(name)):
                continue
            if wanted.offered is not None:
                problem = f"the site's offer names {name_key(name)}, whose column the file lacks"
                raise RefusedError(f"strict: {problem}; give the file's name for it as `from` in the site's policy")
            remedy = "give the file's name for it as `from`, or move the rule to the groups that have the column"
            raise DataError(f"has no column {source!r} for {where}; it has {shortened(keys, 20)}; {remedy}")
        if source != name_key(name) and source in wanted.ignored:
            raise DataError(f"{where} renames column {source!r}, which ignore lists; remove one of the two")
        if keys.count(source) > 1:
            raise DataError(f"has two columns {source!r} for {where}; name all in data.parameters.columns")
        if (place := keys.index(source)) in by_place:
            raise DataError(f"{where} and the rule for {by_place[place][0]!r} both read column {source!r}; join them")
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


def _column(grid: Grid, place: int, settings: FileFormat, wanted: Wanted, notes: list[str]) -> Grid:
    rule = grid.facts_of(place).rule
    name = grid.facts_of(place).rule_name
    original = grid
    key = name_key(name)
    terms = (wanted.offered or {}).get(key)
    # The policy's kind decides between codes and labels, so that its categories mean the same in every job.
    if terms and terms.kind:
        wants_numbers = terms.kind is Kind.NUMBER
    else:
        wants_numbers = key in wanted.numeric and key not in wanted.categorical
    converts = bool(rule.below or rule.above or rule.factor != 1 or rule.shift)
    grid = _replaced(original, place, settings, uses_labels=True)
    kind = Kind.DATE if rule.dates or rule.last_year else None
    with suppress(DataError):  # it is raised again if the rest of the rule does not help
        kind = kind or Columns(grid, settings, []).read(place).kind
    if rule.codes or ((wants_numbers or converts) and _has_words(grid, place)):
        grid = _replaced(original, place, settings, uses_labels=False)
    if converts:
        # Notes and errors must not tell the file's own name of an offered column.
        names = [name if at == place else grid.name(at) for at in range(len(grid.columns))] if terms else grid.names
        grid = replace(_converted(replace(grid, names=names), place, settings, notes), names=grid.names)
    # An identifier stays one under another name or unit, or as a code.
    return grid.changed(place, kind=kind) if kind in UNUSABLE else grid


def _has_words(grid: Grid, place: int) -> bool:
    """Return whether the labels are neither numbers nor yes and no, whichever of them occur at this site."""
    facts = grid.facts_of(place)
    keys = {key_among(value_key(label), (YES, NO)) for label in facts.labels.values()} - GAPS
    return facts.is_labelled and not (keys >= {YES, NO} or all(map(is_number, keys)))


def _key(text: str, settings: FileFormat) -> str:
    match = _DECIMAL_COMMA.fullmatch(text.strip())
    return value_key(text.replace(",", ".") if match and (settings.decimal == "," or len(match[1]) != 3) else text)


def _replaced(grid: Grid, place: int, settings: FileFormat, *, uses_labels: bool) -> Grid:
    """Apply ``missing`` and ``values``, which may name a code or its label; then the labels, if all others have one."""
    facts = grid.facts_of(place)
    cells = grid.columns[place]
    rule = facts.rule
    labels = facts.labels
    if not (labels or rule.values or rule.missing):
        return grid
    new: dict[str, Cell] = {value_key(cell): "" for cell in settings.missing_values or () if labels}
    new |= {_key(old, settings): value for old, value in rule.values.items()}
    new |= {_key(str(cell), settings): "" for cell in rule.missing}
    distinct_cells, codes = distinct(cells)
    texts = distinct_cells.to_pylist()
    keys = [_key(text, settings) for text in texts]
    # With 1 for no and 2 for yes, the keys of codes and labels coincide; so labels are matched as they are spelt.
    spelt = {_answer(old): value for old, value in (*rule.values.items(), *((cell, "") for cell in rule.missing))}
    if labels:
        new = {key: value for key, value in new.items() if key not in (YES, NO) or key in spelt}
    by_label = {key: spelt.get(_answer(label)) for key, label in labels.items() if not is_number(_answer(label))}
    replacements = [new.get(key, by_label.get(key)) for key in keys]
    # Rules for AA, Aa and aa have one key.
    words = (labels.get(key, text).strip() for key, text in zip(keys, texts, strict=True))
    replacements = [
        value if value in (None, "") or is_number(value_key(word)) else rule.values.get(word, value)
        for word, value in zip(words, replacements, strict=True)
    ]
    rest = {key for key, value in zip(keys, replacements, strict=True) if key and value is None}
    is_labelled = uses_labels and len(labels) > 1 and bool(rest) and rest <= labels.keys()
    kept = texts if is_text(cells) else [float(text) if text else "" for text in texts]
    kept = [labels.get(key, "") for key in keys] if is_labelled else kept
    values = [old if value is None else _cell(value, cells) for old, value in zip(kept, replacements, strict=True)]
    notes = facts.notes
    if uses_labels and not is_labelled and not rest.isdisjoint(labels):
        notes += ("has labels for only some values, so its codes are used; list those that mean a gap as missing",)
    return grid.changed(place, cells_of(values, settings).take(codes), is_labelled=is_labelled, notes=notes)


def _answer(cell: Cell) -> str:
    """Return the key of a value, but keep yes and no apart from 1 and 0."""
    key = value_key(cell)
    return {YES: "yes", NO: "no"}.get(key, key) if str(cell).strip().isalpha() else key


def _cell(value: Cell, among: Arrow) -> str | float:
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
        # 57 times 0.01 has to equal the 0.57 of another site, or of a break.
        numbers, codes = np.unique(values, return_inverse=True)
        values = np.array([float(f"{number * rule.factor + rule.shift:.15g}") for number in numbers.tolist()])[codes]
    title = facts.title if keeps_unit else ""
    return grid.changed(
        place, pa.array(values, mask=np.isnan(values)), title=title, is_labelled=False, is_converted=True
    )
