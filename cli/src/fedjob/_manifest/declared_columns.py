"""Draft ``privacy.columns`` from tables that are all on this machine."""

from typing import Any

from fedjob._manifest.rehearsal import Rehearsal
from fedjob_protocol.tables.columns import BySite, by_column, in_order, is_left_out, level_rows
from fedjob_protocol.tables.summary import Kind, Outcome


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
    spec["privacy"]["columns"] = declared
    design, parameters = sites[0].summary.design, spec["data"]["parameters"]
    if design.outcome is Outcome.CLASSES and not (design.positive or design.classes):
        parameters["classes"] = _values({site.name: site.summary.label for site in sites})
    for name in parameters.keys() & {"label", "time", "event"}:
        named = sites[0].summary.time if name == "time" else sites[0].summary.label
        parameters[name] = named.name if named else parameters[name]
    return ["privacy.columns lists the columns and values of these files, since no site will tell its own", *notes]


def _values(column: BySite) -> list[str]:
    names = {level.key: level.name for part in reversed([*column.values()]) for level in part.levels}
    return [names[key] for key in in_order(level_rows(column.values()))]
