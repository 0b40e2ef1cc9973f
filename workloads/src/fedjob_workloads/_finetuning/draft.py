"""Draft the manifest of a job that fine-tunes a base on pictures or texts."""

import json
import math
import os
from collections.abc import Mapping, Sequence
from copy import deepcopy
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from fedjob._errors import DataError, ManifestError, UsageError
from fedjob._local.locations import Location
from fedjob._local.processes import BASE_SECONDS, run_module
from fedjob._manifest.checks import check_objects
from fedjob._manifest.declared_columns import declare_classes
from fedjob._manifest.fields import merged
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._manifest.rehearsal import Rehearsal, rehearse
from fedjob._manifest.tables import Draft, check_privacy, data_and_groups, without_privacy
from fedjob._observer import option
from fedjob_operator._api.resolve import client_privacy
from fedjob_operator._api.types import as_object
from fedjob_operator._api.v1alpha1 import API_VERSION, KIND
from fedjob_operator._validation.rules import builtin_problems
from fedjob_protocol._privacy.settings import Privacy, PrivacyUnit, differential
from fedjob_protocol._tables.summary import IMAGES, TableSurvey
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES

LANGUAGE_MODEL: Final = "language-model"
STORED_MODELS: Final = 5
"""The aggregator keeps three models and writes a fourth. One more is for the round log and the file system."""
ADAPTER_SHARE: Final = 0.1
"""Of the base's size; the default adapters have a few percent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExamplesRequest:
    """The user's options for fine-tuning."""

    data: str
    """``images`` or ``texts``."""
    paths: Sequence[Location]
    """One for each site."""
    base: str
    folder: Path
    """Of the manifest; absolute."""
    name: str = "job"
    parameters: Mapping[str, Any] = field(default_factory=dict)
    """Of the data set."""
    lora: bool = False
    clients: int | None = None
    """Divide the one path among this many."""
    privacy: Mapping[str, Any] | None = None
    overrides: Sequence[str] = ()


def draft_examples(request: ExamplesRequest) -> Draft:
    """Pin the base, choose the model and its settings, and survey the examples.

    Raises:
        FedjobError: If the request is contradictory, or the base or the examples cannot be used.
    """
    _check(request)
    check_objects(path for path in request.paths if isinstance(path, str))
    model, reason = chosen_model(request.data, has_label="label" in request.parameters)
    spec, choices = pinned_spec(model, request.base, request.folder, lora=request.lora)
    data, groups = data_and_groups(request.data, request.paths, request.folder, request.clients)
    spec["data"] = data | ({"parameters": dict(request.parameters)} if request.parameters else {})
    spec |= {"clientGroups": groups, "evaluation": {"modes": ["Clients"]}}
    if request.privacy is not None:
        spec["privacy"] = merged({}, request.privacy, Privacy)
    document: dict[str, Any] = {
        "apiVersion": API_VERSION,
        "kind": KIND,
        "metadata": {"name": request.name},
        "spec": spec,
    }
    document = apply_overrides(document, request.overrides)
    job = check_document(document)
    if problems := list(builtin_problems(job.spec)):
        raise ManifestError(problems)
    found, privacy = rehearse(without_privacy(job), request.folder), client_privacy(job.spec)
    if splits := _declare_splits(as_object(document["spec"]), found.survey):
        choices += splits
        found = rehearse(without_privacy(check_document(document)), request.folder)
    is_group_settled = any("parameters.group=" in override for override in request.overrides)
    if not is_group_settled and not differential(privacy, PrivacyUnit.RECORD):
        document, found, notes = _with_patients(document, found, request.folder)
        choices += notes
    if privacy and not found.survey.errors:
        choices += declare_classes(as_object(document["spec"]), found)
        check_privacy(document)
    return Draft(document, found, (f"the model is {model}, as {reason}", *choices), is_private=privacy is not None)


def _with_patients(
    document: dict[str, Any], rehearsal: Rehearsal, folder: Path
) -> tuple[dict[str, Any], Rehearsal, list[str]]:
    """Return a manifest with the proposed ``group``, its rehearsal and a note. A proposal that fails is left out."""
    columns = {site: roles["group"] for site, roles in rehearsal.proposals.items() if "group" in roles}
    if not columns:
        return document, rehearsal, []
    names = sorted(set(columns.values()))
    grouped = deepcopy(document)
    spec = grouped["spec"]
    sections = [(site, columns[site["name"]]) for site in spec["clientGroups"] if site["name"] in columns]
    if len(names) == 1 and len(sections) == len(spec["clientGroups"]):
        sections = [(spec, names[0])]
    for section, column in sections:
        section.setdefault("data", {}).setdefault("parameters", {})["group"] = column
    quoted = ", ".join(map(repr, names))
    try:
        rehearsal = rehearse(without_privacy(check_document(grouped)), folder)
    except DataError as error:
        return document, rehearsal, [f"data.parameters.group is not set, since with {quoted} the job fails: {error}"]
    reason = "patients seem to have several examples, which then stay together"
    return grouped, rehearsal, [f"data.parameters.group is {quoted}, as {reason}"]


def _declare_splits(spec: dict[str, Any], survey: TableSurvey) -> list[str]:
    """Write the columns that state a split into a spec, and return a line about each."""
    columns = [site.summary.split_column for site in sorted(survey.sites, key=lambda site: site.client)]
    sections = [spec]
    if len(set(columns)) > 1:
        sections = [group for group in spec["clientGroups"] for _ in range(group.get("replicas", 1))]
    for section, column in zip(sections, columns, strict=False):
        if column is not None:
            section.setdefault("data", {}).setdefault("parameters", {})["split"] = column
    named = dict.fromkeys(filter(None, columns))
    return [f"column {column!r} says which examples are held out (data.parameters.split)" for column in named]


def chosen_model(data: str, *, has_label: bool) -> tuple[str, str]:
    """Return the model for a data set, and the reason for it."""
    if data == IMAGES:
        return "image-classifier", "the examples are pictures"
    if has_label:
        return "text-classifier", "the texts have a label"
    return LANGUAGE_MODEL, f"no label is named; {option('--label')} classifies the texts instead"


def pinned_spec(model: str, base: str, folder: Path, *, lora: bool) -> tuple[dict[str, Any], list[str]]:
    """Return the fields of a spec in ``folder`` that follow from the base, and the choices in them."""
    arguments = [model, base, *["lora"] * lora]
    done = run_module(
        "fedjob_workloads._finetuning.programs.base",
        *arguments,
        folder=Path(),
        task=f"fetching {base}",
        seconds=BASE_SECONDS,
    )
    if done.returncode:
        hint = f". To classify texts, add {option('--label')}" * (model == LANGUAGE_MODEL and model in done.stderr)
        raise UsageError(f"{done.stderr}{hint}")
    found = json.loads(done.stdout)
    spec, parameters, size = found["spec"], found["spec"]["model"]["parameters"], 4 * found["weights"]
    if revision := parameters.get("revision"):
        choices = [f"the base is pinned to revision {revision[:12]} and to the digest of its files"]
    else:
        relative = Path(os.path.relpath(Path(parameters["base"]).resolve(), folder)).as_posix()
        parameters["base"] = relative if relative.startswith(".") and "/" in relative else f"./{relative}"
        choices = ["the base is a folder, pinned to the digest of its files; every client needs a copy"]
    if lora:
        size = math.ceil(size * ADAPTER_SHARE)
        choices.append(f"LoRA adapters are trained; the base's {found['weights']:,} weights stay as they are")
    elif parameters.get("frozenEmbeddings"):
        choices.append(
            f"the base's {found['weights']:,} weights are trained except for the embeddings of the tokens "
            f"(frozenEmbeddings); {option('--lora', 'True')} sends only small adapters"
        )
    else:
        choices.append(
            f"all {found['weights']:,} weights are trained, so each update has {math.ceil(size / 1e6):,} MB; "
            f"{option('--lora', 'True')} sends only small adapters"
        )
    if 2 * size > DEFAULT_MAX_MODEL_BYTES:
        spec["model"]["maxBytes"] = 2 * size
    stored = STORED_MODELS * size * (2 if "strategy" in spec else 1)  # with each model, its momentum
    spec["aggregator"] = {"storage": {"size": f"{max(math.ceil(stored / 2**30), 1)}Gi"}}
    return spec, choices


def _check(request: ExamplesRequest) -> None:
    flag, paths, problem = f"--{request.data}", request.paths, None
    if not paths:
        problem = f"name the {request.data} of each site with {option(flag)} PATH"
    elif not request.base.strip():
        problem = f"name a pretrained model on the hub, or its folder, with {option('--base')}"
    elif request.clients and len(paths) > 1:
        problem = f"{option('--clients')} divides the examples of one path, but there are {len(paths)}; omit it"
    elif missing := [path for path in paths if isinstance(path, Path) and not path.exists()]:
        problem = f"there is no file or folder {missing[0]}"
    elif len({path if isinstance(path, str) else path.resolve() for path in paths}) < len(paths):
        problem = f"a path is named twice, so its examples would count twice; to divide it, use {option('--clients')}"
    if problem:
        raise UsageError(problem)
