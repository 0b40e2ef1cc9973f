"""``fedjob init --script``: write the manifest for a training script, which is read but not run."""

import json
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from fedjob._cli.new_manifest import check_new_manifest, write_manifest
from fedjob._cli.output import answer
from fedjob._cluster.code.script_reading import ScriptUse, script_use
from fedjob._errors import ManifestError, UsageError, file_errors
from fedjob._local.code import Code
from fedjob._manifest.checks import problems_here, workspace_of
from fedjob._manifest.overrides import apply_overrides
from fedjob._manifest.reading import check_document
from fedjob._manifest.script_draft import CLIENTS, drafted_length, located_command, script_document
from fedjob._manifest.unlisted import unlisted
from fedjob._manifest.weighting import with_weighting
from fedjob._manifest.writing import manifest_text
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._validation.rules import unsupported_on_cluster
from fedjob_protocol._policy.script_commands import ScriptCommand

if TYPE_CHECKING:
    from fedjob._cluster.client import Cluster

_TITLE: Final = "Each client runs the script. Use this file with `fedjob check`, `fedjob run` or `fedjob submit`."
_HINTS: Final = (
    (
        'A group can have `args: [--lr, "0.1"]`, `gpus: 1`, `torchrunProcesses: 2`, `nodes: 2`, and '
        "`data: {path: FOLDER}`, which script.context().data_path() returns."
    ),
    (
        "On a cluster, each client gets a volume for the script's state; `clientState: {size: 5Gi}` sets its size. "
        "Allow three times the size of that state; with Adam, that is six times the size of the trained weights."
    ),
)


def init_script(file: Path, options: Mapping[str, Any], cluster: "Cluster | None", *, force: bool) -> None:
    """Write the manifest; raise `FedjobError` if the options are wrong, or the script has no rounds."""
    folder = check_new_manifest(file, "quote the script's arguments within --script", force=force)
    command = located_command(options["script"], folder)
    use = script_use(Code(folder), command.script)
    if not use.has_rounds:
        raise UsageError(f"{command.script} calls neither script.rounds nor script.federate", remedy=use.lines_to_add)
    if options["federation"]:
        _for_federation(file, command, use, options, cluster, force=force)
        return
    document = _document(command, use, options, folder)
    notes = list(_notes(command, use))
    if not use.has_context:
        notes.append("the script does not call script.context(), so all clients may train on the same data")
    if folder != Path.cwd().resolve():
        notes.append(f"the script will start in {folder}, and so will its relative paths")
    lines = [f"note: {note}" for note in notes]
    write_manifest(file, manifest_text(document, above=[_TITLE, *lines], below=_HINTS), force=force)
    answer(
        {"files": [str(file)], "notes": notes},
        *lines,
        f"wrote {file}",
        f"check it with: fedjob check {shlex.quote(str(file))}",
        f"run it with: fedjob run {shlex.quote(str(file))}",
    )


def _document(command: ScriptCommand, use: ScriptUse, options: Mapping[str, Any], folder: Path) -> dict[str, Any]:
    clients = {"name": "clients", "replicas": options["clients"] or CLIENTS}
    document = script_document(command, clients, _length(command, use), evaluates=use.evaluates)
    if options["secure_aggregation"]:
        document["spec"]["privacy"] = {"secureAggregation": {}}
    document = with_weighting(apply_overrides(document, options["overrides"]))
    job = check_document(document)
    on_cluster = unsupported_on_cluster(job.spec)
    if problems := [problem for problem in problems_here(job) if problem in on_cluster]:
        raise ManifestError(problems)
    if job.spec.inputs is None and job.spec.code is None:
        _check_needs_no_inputs(job, command.script, folder)
    return document


def _check_needs_no_inputs(job: FederatedJob, script: str, folder: Path) -> None:
    """Let the user declare the files that a script names. A draft cannot tell data from the cache of a lone run."""
    with file_errors(folder):
        lacking = unlisted(job.spec, Code(folder), workspace_of(job, folder, str(folder)))
    if lacking:
        option = shlex.quote(f"spec.inputs={json.dumps(lacking, ensure_ascii=False)}")
        problem = f"{script} names {', '.join(lacking)}, which the clients get only as inputs"
        remedy = f"add --set {option}; leave its caches and outputs out of that list, even if it is empty then"
        raise UsageError(f"{problem}; {remedy}")


def _length(command: ScriptCommand, use: ScriptUse) -> dict[str, Any]:
    return drafted_length(command.args, use.lengths, counts_steps=use.has_framework)


def _notes(command: ScriptCommand, use: ScriptUse) -> Iterator[str]:
    script = command.script
    if use.evaluates:
        yield f"{script} has an evaluation, so each client can evaluate the global model"
    else:
        how = "give the trainer validation data" if use.has_framework else "pass evaluate= to script.rounds"
        yield f"no evaluation was found in {script}; to have one, {how}, and set evaluation.modes to [Clients]"
        yield "without an evaluation, `fedjob run` prints no metric; those of the training are in `fedjob logs`"
    if use.lacks_report:
        yield "each round has to report; end the loop's body with: epoch.report(num_examples=len(dataset))"
    if _length(command, use):
        yield "spec.rounds follows the length that the script or its arguments state; change both together"
    else:
        yield "spec.rounds takes the place of the script's number of epochs; match it to the length of any schedule"
    if use.unkept:
        yield use.advice_on_unkept
    if not use.keeps_state:
        yield "the script keeps nothing across a restart; pass its optimizer and schedule as keep= to script.rounds"


def _for_federation(
    file: Path,
    command: ScriptCommand,
    use: ScriptUse,
    options: Mapping[str, Any],
    cluster: "Cluster | None",
    *,
    force: bool,
) -> None:
    from fedjob._cli.init_federation import catalogue_source, write_for_federation  # noqa: PLC0415 - only for a hub
    from fedjob._federation.script_draft import draft_for_script  # noqa: PLC0415 - only for a federation

    if options["clients"]:
        raise UsageError("--clients is not for a federation, which has one client at each site; omit it")
    folder = file.parent.resolve()
    source = catalogue_source(options, cluster, folder)
    draft = draft_for_script(
        command, Code(folder), source, options["overrides"], _length(command, use), evaluates=use.evaluates
    )
    draft = replace(draft, notes=(*_notes(command, use), *draft.notes))
    write_for_federation(file, draft, options, cluster, force=force)
