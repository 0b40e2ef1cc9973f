"""``fedjob init --images`` and ``--texts``."""

import re
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from fedjob._cli.init_tables import cell, job_name, write_for_federation
from fedjob._cli.new_manifest import check_new_manifest, write_manifest
from fedjob._cli.output import answer, say
from fedjob._cluster.client import Cluster
from fedjob._errors import EXIT_USAGE, FedjobError, UsageError
from fedjob._federation.hub import running_hub
from fedjob._local.folder import choose
from fedjob._manifest.baseline import baseline_comment, with_baseline
from fedjob._manifest.writing import manifest_text
from fedjob._results.survey import contents, findings
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_workloads._finetuning import catalogue_draft as of_federation
from fedjob_workloads._finetuning.draft import ExamplesRequest, draft_examples

_COLUMNS: Final = ("text", "label", "group")
_ALLOWED: Final = (
    IMAGES,
    TEXTS,
    *_COLUMNS,
    "base",
    "lora",
    "secure_aggregation",
    "clients",
    "overrides",
    "local_baseline",
)
_OF_FEDERATION: Final = ("federation", "data", "base", "lora", "secure_aggregation", "overrides", "local_baseline")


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
    request = ExamplesRequest(
        data=data,
        paths=options[data],
        folder=check_new_manifest(file, f"if it has {data}, put --{data} before it", force=force),
        name=job_name(file) or "job",
        parameters={name: cell(options[name]) for name in _COLUMNS if options[name] is not None},
        lora=bool(options["lora"]),
        privacy={"secureAggregation": {}} if options["secure_aggregation"] else None,
        **{name: options[name] for name in ("base", "clients", "overrides")},
    )
    try:
        found = draft_examples(request)
    except FedjobError as error:
        if error.exit_code == EXIT_USAGE:
            raise
        raise FedjobError(f"{error.message}\n{_remedy(file, error.message)}") from error
    survey = found.rehearsal.survey
    facts = [*contents(survey), *findings(survey)]
    for line in facts:
        say(line)
    if survey.errors:
        answer({"files": [], "errors": survey.errors})
        raise FedjobError(_remedy(file, " ".join(survey.errors)))
    document = with_baseline(found.document, is_wanted=options.get("local_baseline"))
    choices = [f"note: {choice}" for choice in found.choices]
    above = [f"Fine-tuning on {data}. Check changes with `fedjob survey FILE`, and run it with `fedjob run FILE`."]
    below = [] if found.is_private else ["Found in the examples:", *facts]  # the sites get the manifest, too
    write_manifest(file, manifest_text(document, [*above, *choices, *baseline_comment(document)], below), force=force)
    run = choose(found.document["metadata"]["name"], None, resume=False).path
    answer(
        {"files": [str(file)], "notes": [*survey.notes, *found.choices], "warnings": survey.warnings},
        *choices,
        f"wrote {file}",
        f"run it with: fedjob run {shlex.quote(str(file))} && fedjob report {shlex.quote(str(run))}",
    )


def _from_catalogue(file: Path, options: Mapping[str, Any], cluster: Cluster | None, *, force: bool) -> None:
    if others := [name for name, value in options.items() if value not in (None, ()) and name not in _OF_FEDERATION]:
        flag = "table" if others[0] == "tables" else others[0].replace("_", "-")
        raise UsageError(f"--{flag} is not for fine-tuning in a federation, whose sites name their examples; omit it")
    if options["base"] is None:
        raise UsageError("name the model to fine-tune with --base; `fedjob federation show` lists those of the sites")
    name, folder = options["federation"], check_new_manifest(file, "name the sites' data with --data", force=force)
    request = of_federation.TuningRequest(
        name=job if (job := job_name(file) or "job") != "job" else "study",
        lora=bool(options["lora"]),
        secure=options["secure_aggregation"],
        **{key: options[key] for key in ("base", "data", "overrides")},
    )
    offers = running_hub(name, cluster, folder).offers()
    found = of_federation.draft_examples(name, offers, request)
    write_for_federation(file, found, name, cluster, local_baseline=options.get("local_baseline"), force=force)


def _check(options: Mapping[str, Any]) -> None:
    given, problem = [name for name, value in options.items() if value not in (None, ())], None
    if options[IMAGES] and options[TEXTS]:
        problem = "--images cannot be combined with --texts; draft a job for each"
    elif not options[IMAGES] and not options[TEXTS]:
        flag: str = next(name for name in ("base", "lora", "text") if name in given)
        problem = f"--{flag} is for fine-tuning; name the examples of each site with --images or --texts"
    elif "recode" in given:
        example = "--set 'spec.data.parameters.recode.COLUMN.values={OLD: NEW}'"
        problem = f"--recode is not for pictures and texts; write {example}"
    elif others := [name for name in given if name not in _ALLOWED]:
        flag = "table" if others[0] == "tables" else others[0].replace("_", "-")
        problem = f"--{flag} is not for pictures and texts; omit it, or set a field with --set"
    elif options[IMAGES] and options["text"] is not None:
        problem = "--text names a column of --texts; omit it for pictures"
    elif options["base"] is None:
        example = "timm/resnet18.a1_in1k" if options[IMAGES] else "distilbert/distilbert-base-uncased"
        example = example if options[IMAGES] or options["label"] else "HuggingFaceTB/SmolLM2-135M-Instruct"
        problem = f"name the model to fine-tune, on the hub or in a folder, as in --base {example}"
    if problem:
        raise UsageError(problem)


def _remedy(file: Path, problem: str) -> str:
    """Show the options for the parameters that a problem names. Its text is written for a manifest."""
    found = [f"--{name} COLUMN" for name in _COLUMNS if re.search(rf"parameters\.{name}\b", problem)]
    return f"{file} was not written; set parameters with {' or '.join([*found, '--set spec.data.parameters.NAME=…'])}"
