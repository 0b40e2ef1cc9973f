"""Draft ``privacy.columns`` from tables that are all on this machine."""

from typing import Any, Final

from fedjob._errors import DataError
from fedjob._manifest.rehearsal import Rehearsal
from fedjob_protocol._tables.columns import BySite, by_column, in_order, is_left_out, level_rows
from fedjob_protocol._tables.keys import name_key, short_answers, value_key
from fedjob_protocol._tables.summary import MIN_CELL, UNUSABLE, Kind, Outcome, Sign

_LISTED: Final = "privacy.columns lists the columns and values of these files, since no site will tell its own"


def declare(spec: dict[str, Any], found: Rehearsal) -> list[str]:
    """Add columns and classes to a spec with secure sums, and return the notes for its author."""
    sites, notes = found.survey.sites, []
    columns, declared = by_column(sites), list[dict[str, Any]]()
    for part in sites[0].summary.columns:
        if is_left_out(column := columns[part.key]):
            continue
        if all(each.kind is not Kind.CATEGORY for each in column.values()):
            declared.append({"name": part.name})
        elif len(values := _values(column)) > 1:
            declared.append({"name": part.name, "categories": values})
            if any(each.has_unknown for each in column.values()):
                notes.append(f"column {part.name!r} has rare values; add them to its categories in privacy.columns")
            if found.preparation and found.preparation.is_raw:  # only for trees do sites name all their values
                notes += _rare_values(part.name, column)
    spec["privacy"]["columns"] = declared
    design, parameters = sites[0].summary.design, spec["data"]["parameters"]
    if design.outcome is Outcome.CLASSES and not (design.positive or design.classes):
        parameters["classes"] = _values({site.name: site.summary.label for site in sites})
    for name in parameters.keys() & {"label", "time", "event"}:
        named = sites[0].summary.time if name == "time" else sites[0].summary.label
        parameters[name] = named.name if named else parameters[name]
    return [_LISTED, *notes]


def declare_classes(spec: dict[str, Any], found: Rehearsal) -> list[str]:
    """Add the classes of pictures or texts to a spec with secure sums, and return the notes for its author."""
    labels = {site.name: site.summary.label for site in found.survey.sites}
    if not (found.preparation and found.preparation.classes) or found.preparation.design.classes:
        return []
    spec["data"].setdefault("parameters", {})["classes"] = _values(labels)
    return ["data.parameters.classes lists the classes of these examples, since no site will tell its own"]


def declare_for_formula(spec: dict[str, Any], found: Rehearsal) -> list[str]:
    """Add each column that a study uses with all its values, and return the notes for its author."""
    notes, declared = [_LISTED], list[dict[str, Any]]()
    for key, column in by_column(found.survey.sites).items():
        kinds = {part.kind for part in column.values()}
        if kinds & UNUSABLE or all(Sign.UNUSED in (part.signs or ()) for part in column.values()):
            continue
        name = next((part.name for part in column.values() if name_key(part.name) == key), key)
        if Kind.CATEGORY not in kinds:
            declared.append({"name": name})
            continue
        if not level_rows(column.values()):
            raise DataError(f"column {name!r} has no value in the rows that are analysed; leave it out of the study")
        declared.append({"name": name, "categories": _values(column)})
        notes += _rare_values(name, column)
    spec["privacy"]["columns"] = declared
    return notes


def _rare_values(name: str, column: BySite) -> list[str]:
    rare = f"privacy.columns names values of {name!r} that fewer than {MIN_CELL} rows have"
    note = f"{rare}, and every site gets that list; to hide them, join them with recode"
    return [note] if min(level_rows(column.values()).values()) < MIN_CELL else []


def _values(column: BySite) -> list[str]:
    names = {level.key: level.name for part in reversed([*column.values()]) for level in part.levels}
    answers = short_answers({*map(value_key, names.values())})
    # A spelling must lead back to its key, which a y without an n does not.
    spelled = {answers.get(value_key(name), value_key(name)): name for name in names.values()}
    return [spelled.get(key, key) for key in in_order(level_rows(column.values()))]
