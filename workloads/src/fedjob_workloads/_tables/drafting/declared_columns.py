"""Write the columns and classes of tables on this machine into a drafted manifest with secure aggregation.

In such a job no site tells its columns or their values, so ``privacy.columns`` has to declare them. A draft takes them
from a rehearsal, which has surveyed the files of all sites. Sites match values by their key. `BySite` has each site's
summary of a column.
"""

from collections.abc import Sequence
from typing import Any, Final

from fedjob._manifest.reading import check_document
from fedjob_operator._api.resolve import client_privacy
from fedjob_protocol._federation.offered_values import spellings
from fedjob_protocol._tables.keys import in_order
from fedjob_protocol._tables.summary import MIN_CELL, Kind, Outcome, SurveyedSite
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal
from fedjob_workloads._tables.survey.columns import BySite, by_column, is_left_out, level_rows

DECLARED_NOTE: Final = "privacy.columns lists the columns and values of these files, since no site will tell its own"


def needs_declarations(document: dict[str, Any], rehearsal: Rehearsal) -> bool:
    """Return whether a job is private, and its files agree well enough to be described in its manifest."""
    privacy = client_privacy(check_document(document).spec)
    return privacy is not None and not rehearsal.survey.errors


def declare_inputs(document: dict[str, Any], rehearsal: Rehearsal) -> list[str]:
    """Add columns and classes to a private job that predicts a label, unless it has them; return notes."""
    privacy = client_privacy(check_document(document).spec)
    # Figures from the data would escape the accounting of differential privacy.
    if privacy is None or privacy.columns or privacy.differential:
        return []
    sites = rehearsal.survey.sites
    columns = by_column(sites)
    declared: list[dict[str, Any]] = []
    notes = [DECLARED_NOTE]
    for at_first_site in sites[0].summary.columns:
        name = at_first_site.name
        column = columns[at_first_site.key]
        if is_left_out(column):
            continue
        if all(summary.kind is not Kind.CATEGORY for summary in column.values()):
            declared.append({"name": name})
            continue
        values = surveyed_values(column)
        if len(values) < 2:  # a constant column predicts nothing
            continue
        declared.append({"name": name, "categories": values})
        if any(summary.has_unknown for summary in column.values()):
            notes.append(f"column {name!r} has rare values; add them to its categories in privacy.columns")
        # Sites name their rare values only for a model that takes each column raw, as one input.
        if rehearsal.preparation and rehearsal.preparation.is_raw:
            notes += rare_value_notes(name, column)
    document["spec"]["privacy"]["columns"] = declared
    _declare_outcome(document["spec"]["data"]["parameters"], sites)
    return notes


def _declare_outcome(parameters: dict[str, Any], sites: Sequence[SurveyedSite]) -> None:
    """List the classes, and name the columns of the outcome as the first site does."""
    summary = sites[0].summary
    design = summary.design
    user_named_classes = bool(design.positive or design.classes)
    if design.outcome is Outcome.CLASSES and not user_named_classes:
        parameters["classes"] = surveyed_classes(sites)
    for role in parameters.keys() & {"label", "time", "event"}:
        column = summary.time if role == "time" else summary.label
        if column:
            parameters[role] = column.name


def rare_value_notes(name: str, column: BySite) -> list[str]:
    """Return a note if the declaration of a column reveals a value that only a few rows have."""
    rows_by_value = level_rows(column.values())
    if min(rows_by_value.values()) >= MIN_CELL:
        return []
    problem = f"privacy.columns names values of {name!r} that fewer than {MIN_CELL} rows have"
    return [f"{problem}, and every site gets that list; to hide them, join them with recode"]


def surveyed_classes(sites: Sequence[SurveyedSite]) -> list[str]:
    """Return the values of the label at all sites."""
    return surveyed_values({site.name: site.summary.label for site in sites})


def surveyed_values(column: BySite) -> list[str]:
    """Return the values of a column at all sites, in the order of their keys, as the first site spells each."""
    # Sites compute the keys again from the declared list, where "y" is read as yes only if "n" is listed too.
    # If no spelling in that list would give a value's key, the key itself is listed.
    valid_spellings = spellings(level_names(column).values())
    return [valid_spellings.get(key, key) for key in in_order(level_rows(column.values()))]


def level_names(column: BySite) -> dict[str, str]:
    """Return each value of a column by its key, as the first site that has it spells it."""
    last_site_first = reversed(list(column.values()))
    return {level.key: level.name for summary in last_site_first for level in summary.levels}
