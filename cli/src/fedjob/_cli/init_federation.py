"""Read the catalogue for ``fedjob init --federation``, and write the manifest that was drafted from it."""

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fedjob._cli.new_manifest import write_manifest
from fedjob._cli.output import answer
from fedjob._cluster.client import Cluster, cluster_options
from fedjob._federation.hub import running_hub
from fedjob._manifest.baseline import baseline_comment, with_baseline
from fedjob._manifest.request import CatalogueSource, FederationDraft
from fedjob._manifest.writing import manifest_text


def catalogue_source(options: Mapping[str, Any], cluster: Cluster | None, folder: Path) -> CatalogueSource:
    """Ask the hub of ``--federation`` for its sites' offers."""
    name = options["federation"]
    offers = running_hub(name, cluster, folder).offers()
    return CatalogueSource(federation=name, offers=offers, data=options["data"], secure=options["secure_aggregation"])


def write_for_federation(
    file: Path, draft: FederationDraft, options: Mapping[str, Any], cluster: Cluster | None, *, force: bool
) -> None:
    """Write a manifest that was drafted from the catalogue of a federation."""
    name = options["federation"]
    document = with_baseline(draft.document, is_wanted=options.get("local_baseline"))
    lines = [*(f"note: {line}" for line in draft.notes), *(f"warning: {line}" for line in draft.warnings)]
    title = f"A study of the federation {name}. Check changes with `fedjob check FILE{cluster_options(cluster)}`."
    comments = [title, *lines, *baseline_comment(document)]
    write_manifest(file, manifest_text(document, above=comments, below=[]), force=force)
    answer(
        {"files": [str(file)], "notes": draft.notes, "warnings": draft.warnings},
        *lines,
        f"wrote {file}",
        f"run it with: fedjob {'submit' if cluster else 'run'} {shlex.quote(str(file))}{cluster_options(cluster)}",
    )
