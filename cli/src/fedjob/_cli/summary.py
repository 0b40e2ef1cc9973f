"""The lines after a run: its result, and the next commands."""

import shlex
import shutil
import sys
from pathlib import Path

from fedjob._local.folder import MANIFEST_FOLDER_ANNOTATION, RunFolder
from fedjob._local.logs import MAX_WARNINGS, logged_warnings
from fedjob._manifest.flower import FLOWER_TRAINER
from fedjob._results.algorithm_results import final_results
from fedjob._results.loading import loading_lines
from fedjob._results.models import best_round
from fedjob._results.report import read_study
from fedjob._results.source import Source
from fedjob_operator._adapters.local import leader_folder, trainer_libraries
from fedjob_operator._api.examples import job_traits
from fedjob_operator._api.resolve import has_formula
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.local_baseline import baseline_line
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_operator._core.steps.stopping import resulting_model
from fedjob_operator._report.assembly import report_of
from fedjob_operator._report.privacy import privacy_line
from fedjob_operator._report.results import estimate_lines, result_lines
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import Outcome


def summary(job: FederatedJob, folder: RunFolder, *, seconds: float) -> list[str]:
    """Return the result of a finished job, and the next commands."""
    status, has_failed = job.status, job.status.phase is Phase.FAILED
    lines = [f"{status.phase}: {status.message} ({seconds:.1f} s)"]
    if privacy := privacy_line(job):
        lines.append(f"privacy: {privacy}")
    if not has_failed and (helped := baseline_line(job)):
        lines.append(f"against training alone: {helped}")
    warnings = [] if has_failed else logged_warnings(folder.path)
    lines += [f"warning: {warning}" for warning in warnings[:MAX_WARNINGS]]
    if has_failed or len(warnings) > MAX_WARNINGS:
        lines.append(f"logs: {folder.path / 'logs'}")
    if has_formula(job.spec):
        if has_failed or status.model is None:
            return lines
        report = shlex.join([program_name(), "report", str(folder.path)])
        return [*lines, *study_lines(folder), f"digest: {status.model.digest}", "next:", f"  {report}"]
    if status.model is None or status.model.path is None or (has_failed and status.rounds.committed <= 0):
        return lines
    model = folder.path / leader_folder(job) / status.model.path
    results = final_results(folder, job)
    lines += [*result_lines(results), *[f"model: {model}"] * _has_model(job), f"digest: {status.model.digest}"]
    if (chosen := resulting_model(job)) and chosen.round != status.model.round:
        lines.append(f"best: round {chosen.round}; report, predict and model pull leave out the later trees")
    elif _has_model(job) and (best := best_round(job)):
        last = f"the model above is from the last round, {status.model.round}"
        lines.append(f"best: {best}, which --checkpoint best selects; {last}")
    page = f"page: {shlex.join([program_name(), 'open', str(folder.path)])}"
    return [*lines, page, "next:", *_next_steps(job, folder, has_results=bool(results))]


def study_lines(source: Source) -> list[str]:
    """Return the estimates of a complete study. Its warnings were printed when they reached the status."""
    return [*estimate_lines(report_of(read_study(source)))]


def _has_model(job: FederatedJob) -> bool:
    return bool(job.spec.client_groups[0].trainer) or model_traits(job.spec.model.name).outcome is not Outcome.NONE


def _next_steps(job: FederatedJob, folder: RunFolder, *, has_results: bool) -> list[str]:
    """Return commands that show the rounds and use the model."""
    commands = [["rounds"], ["model", "show"]]
    if (job.status.survey or job.status.local_baseline or has_results) and job.status.phase is Phase.COMPLETE:
        commands.insert(0, ["report"])
    load: list[str] = []
    trainer = job.spec.client_groups[0].trainer
    home = Path(job.metadata.annotations[MANIFEST_FOLDER_ANNOTATION])
    description = next((record.description for record in folder.rounds(job, limit=1)), None) if trainer else None
    is_module = description is not None and description.loading is not None
    has_torch = is_module or (trainer is not None and "torch" in trainer_libraries(job, home))
    has_data = needs_evaluator(job) or job.spec.client_groups[0].external is None
    if not _has_model(job):
        commands.remove(["model", "show"])
    elif job_traits(job).data_set and not job.spec.model.exclude:
        name = f"{folder.path.resolve().name}-{job.metadata.uid[:8]}/" if Path("tuned").exists() else "tuned/"
        commands += [*[["predict"]] * has_data, ["model", "pull", "--format", "pretrained", "--file", name]]
        commands.remove(["model", "show"])
    elif trainer is None and has_data:
        commands.append(["predict"])
    elif trainer is None or trainer == FLOWER_TRAINER or not has_torch:
        commands.append(["model", "pull", *(["--format", "pt"] if has_torch else [])])
    else:
        file = f"{job.metadata.name}.pt"
        file = f"{folder.path.resolve().name}-{job.metadata.uid[:8]}.pt" if Path(file).exists() else file
        commands.append(["model", "pull", "--format", "pt", "--file", file])
        load = ["then in PyTorch, with your module as net:"]
        load += [f"  {line}" for line in loading_lines(job.spec, description, file)]
    for command in commands if best_round(job) else ():
        if command[0] == "predict" or "pull" in command:
            command += ["--checkpoint", "best"]
    return [*(f"  {shlex.join([program_name(), *command, str(folder.path)])}" for command in commands), *load]


def program_name() -> str:
    """Return the command that runs this program."""
    called = Path(sys.argv[0])
    found = shutil.which("fedjob")
    if called.name != "fedjob" or (found and Path(found).resolve() == called.resolve()):
        return "fedjob"
    return str(called)
