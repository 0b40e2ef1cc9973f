"""``fedjob init --images`` and ``--texts``, and ``--base`` for a federation.

This module checks which options go together, has the library draft a manifest, and writes it with the draft's notes as
comments.
"""

import shlex
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any, Final

from fedjob._cli.init_federation import catalogue_source, write_for_federation
from fedjob._cli.new_manifest import check_new_manifest
from fedjob._cli.output import say
from fedjob._cluster.client import Cluster
from fedjob._errors import UsageError
from fedjob._local.folder import choose
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_workloads._tables.cli.init_tables import int_or_text, job_name
from fedjob_workloads._tables.cli.writing import check_survey, errors_with_remedy, write_draft
from fedjob_workloads._tables.drafting.federation.draft import draft_from
from fedjob_workloads._tables.drafting.files import draft_once
from fedjob_workloads._tables.drafting.request import ExamplesRequest, OfferedExamplesRequest
from fedjob_workloads._tables.drafting.survey_lines import contents, findings

_COLUMN_OPTIONS: Final = ("text", "label", "group")
_USAGES: Final = {rf"parameters\.{name}\b": f"--{name} COLUMN" for name in _COLUMN_OPTIONS}
_FILE_OPTIONS: Final = (
    IMAGES,
    TEXTS,
    *_COLUMN_OPTIONS,
    "encoding",
    "base",
    "lora",
    "secure_aggregation",
    "clients",
    "overrides",
    "local_baseline",
)
_FEDERATION_OPTIONS: Final = ("federation", "data", "base", "lora", "secure_aggregation", "overrides", "local_baseline")


def init_examples(
    file: Path, options: Mapping[str, Any], cluster: Cluster | None = None, *, force: bool = False
) -> None:
    """Write the manifest of a job that fine-tunes a base, given the options of the command.

    Raises:
        FedjobError: If the file exists, or base or examples cannot be used. Nothing is written then.
    """
    if options.get("federation") is not None:
        _from_catalogue(file, options, cluster, force=force)
        return
    _check(options)
    data = IMAGES if options[IMAGES] else TEXTS
    parameters = {name: int_or_text(options[name]) for name in _COLUMN_OPTIONS if options[name] is not None}
    if options["encoding"]:
        parameters["encoding"] = options["encoding"][0]
    request = ExamplesRequest(
        data=data,
        paths=options[data],
        folder=check_new_manifest(file, f"if it has {data}, put --{data} before it", force=force),
        name=job_name(file) or "job",
        parameters=parameters,
        lora=bool(options["lora"]),
        privacy={"secureAggregation": {}} if options["secure_aggregation"] else None,
        base=options["base"],
        clients=options["clients"],
        overrides=options["overrides"],
    )
    with errors_with_remedy(file, _USAGES):
        draft = draft_once(request)
    survey = draft.rehearsal.survey
    for line in (*contents(survey), *findings(survey)):
        say(line)
    check_survey(file, survey, _USAGES)
    run = choose(draft.document["metadata"]["name"], given=None, resume=False).path  # where the next run would go
    then = f" && fedjob report {shlex.quote(str(run))}"
    write_draft(file, draft, options, title=f"Fine-tuning on {data}", found_in="examples", then=then, force=force)


def _from_catalogue(file: Path, options: Mapping[str, Any], cluster: Cluster | None, *, force: bool) -> None:
    if flag := _unexpected_flag(options, _FEDERATION_OPTIONS):
        raise UsageError(f"{flag} is not for fine-tuning in a federation, whose sites name their examples; omit it")
    if options["base"] is None:
        raise UsageError("name the model to fine-tune with --base; `fedjob federation show` lists those of the sites")
    folder = check_new_manifest(file, "name the sites' data with --data", force=force)
    name = job_name(file)
    if name is None or name == "job":
        name = "study"
    request = OfferedExamplesRequest(
        base=options["base"], name=name, lora=bool(options["lora"]), overrides=options["overrides"]
    )
    draft = draft_from(catalogue_source(options, cluster, folder), request)
    write_for_federation(file, draft, options, cluster, force=force)


def _check(options: Mapping[str, Any]) -> None:
    used = _used_options(options)
    if options[IMAGES] and options[TEXTS]:
        raise UsageError("--images cannot be combined with --texts; draft a job for each")
    if not options[IMAGES] and not options[TEXTS]:
        name = next(name for name in ("base", "lora", "text") if name in used)
        raise UsageError(f"--{name} is for fine-tuning; name the examples of each site with --images or --texts")
    if len(options["encoding"]) > 1 or ":" in "".join(options["encoding"]):
        raise UsageError("images and texts take one --encoding for all sites; save the other files as UTF-8")
    if "recode" in used:
        example = "--set 'spec.data.parameters.recode.COLUMN.values={OLD: NEW}'"
        raise UsageError(f"--recode is not for images and texts; write {example}")
    if flag := _unexpected_flag(options, _FILE_OPTIONS):
        raise UsageError(f"{flag} is not for images and texts; omit it, or set a field with --set")
    if options[IMAGES] and options["text"] is not None:
        raise UsageError("--text names a column of --texts; omit it for images")
    if options["base"] is None:
        example = _example_base(options)
        raise UsageError(f"name the model to fine-tune, on the hub or in a folder, as in --base {example}")


def _used_options(options: Mapping[str, Any]) -> list[str]:
    return [name for name, value in options.items() if value not in (None, ())]


def _unexpected_flag(options: Mapping[str, Any], allowed: Collection[str]) -> str | None:
    """Return the first option that is used but not allowed, as the user has written it."""
    for name in _used_options(options):
        if name not in allowed:
            return "--table" if name == "tables" else f"--{name.replace('_', '-')}"
    return None


def _example_base(options: Mapping[str, Any]) -> str:
    if options[IMAGES]:
        return "timm/resnet18.a1_in1k"
    if options["label"]:
        return "distilbert/distilbert-base-uncased"
    return "HuggingFaceTB/SmolLM2-135M-Instruct"
