"""Assemble the document of a drafted manifest from the options of ``fedjob init``, without reading any data.

The document's keys are added in the order in which the file will show them. The drafts of all workloads are
built from these functions.
"""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from fedjob._errors import ManifestError
from fedjob._local.locations import Location
from fedjob._manifest.fields import merged
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._manifest.site_names import group_names
from fedjob._manifest.weighting import with_weighting
from fedjob_operator._api.types import as_object
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND
from fedjob_operator._validation.privacy import privacy_problems
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._tables.fit import NEWTON
from fedjob_workloads._tables.drafting.request import TablesRequest

ROUNDS: Final = 40
ROUNDS_WITH_OMISSIONS: Final = 80
"""The rounds of Newton's method if it also has to find the terms that cannot be estimated."""


def new_document(
    name: str, spec: Mapping[str, Any], privacy: Mapping[str, Any] | None, overrides: Sequence[str]
) -> dict[str, Any]:
    """Return the manifest with a spec, after the user's ``--set``. The keys of ``privacy`` may be in snake_case."""
    document: dict[str, Any] = {"apiVersion": API_VERSION, "kind": KIND, "metadata": {"name": name}, "spec": dict(spec)}
    if privacy is not None:
        document["spec"]["privacy"] = merged({}, privacy, Privacy)
    return with_weighting(apply_overrides(document, overrides))


def table_document(request: TablesRequest, head: Mapping[str, Any], tail: Mapping[str, Any]) -> dict[str, Any]:
    """Return a manifest for tables. Its spec has the fields of ``head``, then data and sites, then ``tail``."""
    data, groups = data_and_groups(request.data, request.tables, request.folder, request.clients, request.site_names)
    if request.parameters:
        data["parameters"] = dict(request.parameters)
    if request.external:  # the sites of a federation, which have their own files
        groups = [{"name": "sites", "external": dict(request.external)}]
    for group in groups:
        if site_parameters := request.sites.get(group["name"]):
            group.setdefault("data", {})["parameters"] = dict(site_parameters)
    spec = {**head, "data": data, "clientGroups": groups, **tail}
    return new_document("study", spec, request.privacy, request.overrides)


def prediction_document(request: TablesRequest, model: str, strategy: dict[str, Any]) -> dict[str, Any]:
    """Return a manifest that predicts a column of tables, by Newton's method or by averaging."""
    omits_terms = "omitInestimable" in strategy.get("parameters", {})
    head: dict[str, Any] = {
        "rounds": ROUNDS_WITH_OMISSIONS if omits_terms else ROUNDS,
        "model": {"name": model},
        "strategy": strategy,
    }
    if strategy.get("name") != NEWTON:
        head["training"] = {"epochs": 2}
    spec = table_document(request, head, tail={})["spec"]  # the privacy may come from --set
    protects_clients = as_object(as_object(spec.get("privacy")).get("differential")).get("unit") == "Client"
    return table_document(request, head, tail={"evaluation": {"modes": [] if protects_clients else ["Clients"]}})


def data_and_groups(
    data_set: str, files: Sequence[Location], folder: Path, clients: int | None, names: Sequence[str] = ()
) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    """Return ``data`` and ``clientGroups`` of a manifest in ``folder``: a site for each file, or parts of one file."""
    paths = [_path_from(folder, file) for file in files]
    names = names or group_names(files)
    if clients:
        data = {"name": data_set, "path": paths[0], "partition": {"scheme": "IID"}}
        return data, [{"name": names[0], "replicas": clients}]
    groups = [{"name": name, "replicas": 1, "data": {"path": path}} for name, path in zip(names, paths, strict=True)]
    return {"name": data_set}, groups


def check_privacy(document: dict[str, Any]) -> None:
    """Raise `ManifestError` if a drafted job cannot have the privacy that it asks for."""
    spec = check_document(document).spec
    # A run has yet to pack the clients into processes, by choosing clientsPerPod.
    if problems := list(privacy_problems(spec, is_packed_later=True)):
        raise ManifestError(problems)


def _path_from(folder: Path, file: Location) -> str:
    if isinstance(file, str):  # the URL of an object
        return file
    path = file.parent.resolve() / file.name
    try:
        return os.path.relpath(path, folder)
    except ValueError:  # on Windows, it is on another drive
        return str(path)
