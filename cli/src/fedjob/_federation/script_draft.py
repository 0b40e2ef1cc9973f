"""Draft the manifest with which the sites of a federation run a training script on the data that they offer."""

from collections.abc import Mapping, Sequence
from typing import Any

from fedjob._federation.checks import CatalogueComparison
from fedjob._federation.site_group import choose_data, choose_sites
from fedjob._local.code import Code
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._manifest.script_draft import script_document
from fedjob._manifest.weighting import with_weighting
from fedjob_protocol._policy.script_commands import ScriptCommand


def draft_for_script(
    command: ScriptCommand,
    code: Code,
    source: CatalogueSource,
    overrides: Sequence[str],
    length: Mapping[str, Any],
    *,
    evaluates: bool,
) -> FederationDraft:
    """Return the draft; raise `FedjobError` if the sites would not run it."""
    data = choose_data(source)
    sites = choose_sites(source, data, privacy=None)
    document = script_document(command, {"name": "sites", "external": sites.external}, length, evaluates=evaluates)
    spec = document["spec"]
    spec["data"] = {"name": data}
    notes = [f"script.context().data_path() gives each site's path of the data {data}", *sites.notes]
    if sites.privacy:
        spec["privacy"] = sites.privacy
    document = with_weighting(apply_overrides(document, overrides))
    comparison = CatalogueComparison(check_document(document), source.offers)
    warnings = comparison.check(comparison.classes_to_send(code), is_draft=True)
    return FederationDraft(document, (*notes, *comparison.notes()), tuple(warnings))
