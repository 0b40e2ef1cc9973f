"""Find the columns that a federation's study has to declare in ``privacy.columns``.

Under secure aggregation no site tells its columns, so the manifest lists them, and for each factor also its values.
Drafts and the check of a manifest take both from ``columns``, which the sites have published to the federation.
``selection.surveyed`` has the keys of the columns that the study's variables read.
"""

import json
from collections.abc import Collection, Iterator
from typing import Any

from fedjob_protocol._federation.offered_values import all_values
from fedjob_protocol._federation.units import Columns, listed_keys
from fedjob_protocol._tables.keys import in_order, name_key
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.design.factors import declared_factors
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.catalogue.column_checks import declared_categories
from fedjob_workloads._tables.catalogue.offered_values import is_textual, is_usable, name_of


def needed_declarations(
    selections: Collection[Selection], config: ClientConfig, columns: Columns
) -> dict[str, dict[str, Any]]:
    """Return the entry of each column that some models use, by its key. A factor may have no known ``categories``."""
    surveyed = {key for selection in selections for key in selection.surveyed}
    factors = _stated_factors(selections, config)
    entries: dict[str, dict[str, Any]] = {}
    for key in in_order(surveyed & columns.keys()):
        column = columns[key]
        if not is_usable(column):
            continue
        entries[key] = {"name": name_of(column)}
        if key in factors or is_textual(column):
            entries[key]["categories"] = all_values(column)
    return entries


def missing_declarations(study: StudyParameters, config: ClientConfig, columns: Columns) -> Iterator[str]:
    """Yield the entries that a job's ``privacy.columns`` lacks, as they would be written there."""
    declared = declared_categories(config)
    selections = study.selections(declared).values()  # the dot of y ~ . stands for the declared columns
    for key, entry in sorted(needed_declarations(selections, config, columns).items()):
        if entry.get("categories") == []:
            entry["categories"] = ["…"]  # for the user to fill in
        if key not in declared or ("categories" in entry and not declared[key]):
            yield json.dumps(entry, ensure_ascii=False)


def _stated_factors(selections: Collection[Selection], config: ClientConfig) -> set[str]:
    """Return the keys of the columns that the job makes categorical."""
    keys = set(listed_keys(config, "categorical")).union(*map(declared_factors, selections))
    reference_levels = config.data.parameters.get("reference")
    if isinstance(reference_levels, dict):
        keys |= {name_key(name) for name in reference_levels}
    return keys
