"""The lines that `fedjob run` prints at its end: the job's result, and commands that the user can copy next."""

import shlex
import shutil
import sys
from pathlib import Path

from fedjob._engine.preloading import trainer_libraries
from fedjob._local.folder import RunFolder
from fedjob._local.logs import MAX_WARNINGS, logged_warnings
from fedjob._manifest.flower import FLOWER_TRAINER
from fedjob._results.description import results_line
from fedjob._results.models import manifest_folder
from fedjob._results.report import read_report
from fedjob._results.workload import export_of
from fedjob_operator._adapters.run_folder import leader_folder
from fedjob_operator._api.resolve import traits, yields_model
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import Phase
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.diagnostics.local_baseline import baseline_line
from fedjob_operator._core.state.clients import needs_evaluator
from fedjob_operator._core.state.result import resulting_model
from fedjob_operator._report.algorithm_results import result_lines
from fedjob_operator._report.privacy import privacy_line
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.aggregator_api import checkpoint_name
from fedjob_protocol.algorithms import Result


def summary(job: FederatedJob, folder: RunFolder, *, seconds: float) -> list[str]:
    """Return the result of a finished job, and the next commands."""
    status = job.status
    has_failed = job.status.phase is Phase.FAILED
    lines = [f"{status.phase}: {status.message} ({seconds:.1f} s)"]
    if not has_failed and (results_folder := results_line(job)):
        lines.append(f"results: {results_folder}")
    if privacy := privacy_line(job):
        lines.append(f"privacy: {privacy}")
    if not has_failed and (comparison := baseline_line(job)):
        lines.append(f"against training alone: {comparison}")
    warnings = [] if has_failed else logged_warnings(folder.path)
    lines += [f"warning: {warning}" for warning in warnings[:MAX_WARNINGS]]
    if has_failed or len(warnings) > MAX_WARNINGS:
        lines.append(f"logs: {folder.path / 'logs'}")
    if not yields_model(job.spec):  # its result is a report, as for a study with a formula
        if has_failed or status.model is None:
            return lines
        lines += export_of(job).result_lines(read_report(folder))
        return [*lines, f"digest: {status.model.digest}", "next:", f"  {_command(folder, 'report')}"]
    failed_untrained = has_failed and status.rounds.committed <= 0
    result = resulting_model(job)
    if result is None or failed_untrained or status.reason == Reason.CHECKPOINT_LOST:
        return lines
    results = _algorithm_results(folder, job, result.round)
    lines += result_lines(results)
    if _can_predict(job):
        lines.append(f"model: {folder.path / leader_folder(job) / checkpoint_name(result.round)}")
    lines.append(f"digest: {result.digest}")
    if result.round != status.rounds.committed:
        lines.append(
            f"best: round {result.round} is the result; --checkpoint final selects round {status.rounds.committed}"
        )
    elif status.best and status.best.round != result.round and not status.best_by_objective:
        lines.append(f"best: round {status.best.round} had the lowest loss; --checkpoint best selects it")
    page = f"page: {_command(folder, 'open')}"
    return [*lines, page, "next:", *_next_steps(job, folder, has_results=bool(results))]


def _algorithm_results(folder: RunFolder, job: FederatedJob, final_round: int) -> tuple[Result, ...]:
    """Return the tables, curves and texts that the algorithm of a complete job has stored in its final round."""
    only_sends_updates = not traits(job.spec).has_site_code  # then the result is the model
    if job.status.phase is not Phase.COMPLETE or only_sends_updates:
        return ()
    records = folder.rounds(job, since=final_round, limit=1)
    return tuple(result for record in records for result in record.results or ())


def _command(folder: RunFolder, *arguments: str) -> str:
    return shlex.join([program_name(), *arguments, str(folder.path)])


def _can_predict(job: FederatedJob) -> bool:
    """Return whether the job's model predicts something, and is not just the state of an algorithm."""
    return bool(job.spec.client_groups[0].trainer) or model_traits(job.spec.model.name).outcome is not Outcome.NONE


def _next_steps(job: FederatedJob, folder: RunFolder, *, has_results: bool) -> list[str]:
    """Return commands that show the rounds and use the model."""
    status = job.status
    lines = []
    has_report = status.survey or status.local_baseline or has_results
    if has_report and status.phase is Phase.COMPLETE:
        lines.append(f"  {_command(folder, 'report')}")
    lines.append(f"  {_command(folder, 'rounds')}")
    if _can_predict(job):
        lines += _model_steps(job, folder)
    return lines


def _model_steps(job: FederatedJob, folder: RunFolder) -> list[str]:
    """Return the commands that suit the job's kind of model."""
    show = f"  {_command(folder, 'model', 'show')}"
    predict = f"  {_command(folder, 'predict')}"

    def pull(*options: str) -> str:
        return f"  {_command(folder, 'model', 'pull', *options)}"

    group = job.spec.client_groups[0]
    has_data = needs_evaluator(job) or group.external is None  # this machine has examples to predict
    unique_name = f"{folder.path.resolve().name}-{job.metadata.uid[:8]}"
    suggested = export_of(job).suggested_folder(job)  # a fine-tuned model is saved as a folder
    has_personal_layers = bool(job.spec.model.exclude)
    if suggested and not has_personal_layers:
        name = unique_name if Path(suggested.name).exists() else suggested.name
        pull_folder = pull("--format", suggested.format, "--file", f"{name}/")
        return [predict, pull_folder] if has_data else [pull_folder]
    if group.trainer is None:
        return [show, predict if has_data and not has_personal_layers else pull()]

    description = next((record.description for record in folder.rounds(job, limit=1)), None)
    is_torch_module = description is not None and description.loading is not None
    if not is_torch_module and "torch" not in trainer_libraries(job, manifest_folder(job)):
        return [show, pull()]
    if group.trainer == FLOWER_TRAINER:
        return [show, pull("--format", "pt")]
    file = f"{job.metadata.name}.pt"
    if Path(file).exists():
        file = f"{unique_name}.pt"
    code = [f"  {line}" for line in _loading_lines(job.spec, description, file)]
    return [show, pull("--format", "pt", "--file", file), "then in PyTorch, with your module as net:", *code]


def _loading_lines(spec: FederatedJobSpec, description: ModelDescription | None, file: str) -> list[str]:
    """Return code that loads ``file``, in the format ``pt``, into the module ``net``."""
    kind = description.loading if description else None
    state = f"torch.load({file!r})"
    if kind == "Peft":
        lines = ["import peft", f"peft.set_peft_model_state_dict(net, {state})"]
    elif kind == "Part" or spec.model.exclude:  # the file lacks some of the module's tensors
        lines = [f"net.load_state_dict({state}, strict=False)"]
    else:
        lines = [f"net.load_state_dict({state})"]
    lines.append("net.eval()")
    if spec.model.exclude:
        excluded = ", ".join(spec.model.exclude)
        lines.append(f"# kept on the clients, so not trained in net: {excluded}; add --client NAME to pull them")
    if description and description.lacks_constants:
        lines.append(f"# constant tensors are not in the file: if some are random, call torch.manual_seed({spec.seed})")
        lines.append("# before you create net")
    return lines


def program_name() -> str:
    """Return the command that runs this program."""
    called = Path(sys.argv[0])
    on_path = shutil.which("fedjob")
    is_on_path = on_path is not None and Path(on_path).resolve() == called.resolve()
    if called.name != "fedjob" or is_on_path:
        return "fedjob"
    return str(called)
