"""The jobs of a server's sessions."""

import json
from dataclasses import dataclass, field
from itertools import count, takewhile
from pathlib import Path
from typing import Any, Final

from pydantic import ValidationError

from fedjob._engine.security import Security
from fedjob._errors import ManifestError, UsageError
from fedjob._local.folder import RunFolder
from fedjob._local.resumable import check_resumable
from fedjob._manifest.checks import problems_here
from fedjob._manifest.reading import load_manifest
from fedjob_operator.api.problems import Problem
from fedjob_operator.api.resolve import clients_per_round, over_select
from fedjob_operator.api.rules import spec_problems
from fedjob_operator.api.types import Phase, dump
from fedjob_operator.api.v1alpha1 import API_VERSION, KIND, FederatedJob
from fedjob_operator.core.conditions import TERMINAL
from fedjob_protocol.process import utc_now
from fedjob_protocol.registration import (
    SessionSummary,
    TrainingRequest,
)

DEFAULT_FOLDER: Final = Path("runs/server")
_DEFAULT: Final[dict[str, Any]] = {
    "apiVersion": API_VERSION,
    "kind": KIND,
    "metadata": {"name": "server"},
    "spec": {
        "rounds": 3,
        "model": {"name": "mlp", "parameters": {"hiddenSizes": [64]}},
        "data": {"name": "digits", "partition": {"scheme": "IID"}},
        "training": {"epochs": 5, "batchSize": 16, "learningRate": 0.1},
        "clientGroups": [{"name": "clients", "replicas": 1}],
        "objective": {"metric": "accuracy", "mode": "Max"},
    },
}
"""The job without a manifest: handwritten digits, which need no files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerOptions:
    """Options of ``fedjob server``."""

    file: Path | None
    overrides: tuple[str, ...]
    folder: Path | None
    host: str
    port: int
    rounds: int | None
    replicas: int
    places: int
    starts_when_ready: bool
    min_clients: int
    clients_per_round: int | str | None
    join_wait_seconds: int | None
    late_joiners: str | None
    security: Security = field(default_factory=Security)


def session_template(options: ServerOptions) -> FederatedJob:
    """Return the job that sessions are made from.

    Raises:
        ManifestError: If it is not valid, with all problems.
    """
    if options.file is None and options.overrides:
        raise UsageError("--set changes a manifest, but none is given")
    given = load_manifest(options.file, options.overrides) if options.file else FederatedJob.from_document(_DEFAULT)
    document = dump(given)
    spec = document["spec"]
    groups = spec["clientGroups"]
    if len(groups) > 1:
        message = "a server needs exactly one client group, which describes all registered clients"
        raise ManifestError([Problem("spec.clientGroups", message)])
    about = {name: groups[0][name] for name in ("name", "trainer", "device", "data") if name in groups[0]}
    spec["clientGroups"] = [{**about, "external": {"minClients": max(options.places, options.min_clients)}}]
    spec["minClients"] = options.min_clients
    spec["roundPolicy"] = {"deadlineSeconds": 600, **spec.get("roundPolicy", {}), "minReports": options.min_clients}
    spec["rounds"] = options.rounds or spec["rounds"]
    spec["aggregator"] = {**spec.get("aggregator", {}), "replicas": options.replicas}
    if options.clients_per_round is not None:
        spec["roundPolicy"]["clientsPerRound"] = options.clients_per_round
    if options.join_wait_seconds is not None:
        spec["joinWaitSeconds"] = options.join_wait_seconds
    if options.late_joiners is not None:
        spec["lateJoiners"] = options.late_joiners.capitalize()
    try:
        job = FederatedJob.from_document(document)
    except ValidationError as error:
        raise ManifestError([Problem("fedjob server", error.errors()[0]["msg"])]) from error
    # Each session limits the number of participants to its places.
    policy = job.spec.round_policy.model_copy(update={"clients_per_round": None, "over_select": 0})
    sized = job.spec.model_copy(update={"round_policy": policy})
    if problems := [*spec_problems(sized), *problems_here(job)]:
        raise ManifestError(problems)
    return job


def session_job(template: FederatedJob, request: TrainingRequest, *, places: int, model: Path | None) -> FederatedJob:
    """Return the job of a session.

    Args:
        template: The job that sessions are made from.
        request: The training request.
        places: Number of client slots.
        model: The model to start with; ``None``: a new one.

    Raises:
        pydantic.ValidationError: If the request is not valid.
    """
    document = dump(template)
    spec = document["spec"]
    spec["rounds"] = request.rounds or spec["rounds"]
    training = {"learningRate": request.learning_rate, "epochs": request.epochs, "batchSize": request.batch_size}
    spec["training"] = {**spec.get("training", {}), **_given(training)}
    wanted = None if request.num_train_samples is None else request.num_train_samples * places
    if samples := _given({"maxTrainSamples": wanted, "maxTestSamples": request.num_validation_samples}):
        spec["data"] = {**spec.get("data", {"name": "own"}), **samples}
    spec["clientGroups"] = [{**spec["clientGroups"][0], "external": {"minClients": places}}]
    if model is not None:
        spec["model"]["initFrom"] = {"file": str(model)}
    policy = spec["roundPolicy"]
    if isinstance(policy.get("clientsPerRound"), int):
        policy["clientsPerRound"] = min(policy["clientsPerRound"], places)
    plain = FederatedJob.from_document(document).spec
    chosen = clients_per_round(plain)
    policy["overSelect"] = min(over_select(plain), places - chosen)
    policy["minReports"] = min(plain.round_policy.min_reports or chosen, chosen)
    return FederatedJob.from_document(document)


def _given(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def session_summary(number: int, job: FederatedJob, before: float | None) -> SessionSummary:
    """Return the entry of a session in the server's history.

    Args:
        number: Number of the session.
        job: Its job.
        before: The objective's metric of the last model, which counts if the session starts with this one.
    """
    status, training, objective = job.status, job.spec.training, job.spec.objective
    metric = objective.metric if objective else None
    state = f"{status.phase}: {status.message}" if status.phase is Phase.FAILED else str(status.phase)
    external = job.spec.client_groups[0].external
    return SessionSummary(
        number=number,
        state=state[:1024] if status.phase in TERMINAL else Phase.RUNNING.value,
        clients=external.min_clients if external else 0,
        rounds=max(status.rounds.committed, 0),
        metric=metric,
        before=before if job.spec.model.init_from else None,
        after=next((found.value for found in status.metrics if found.name == metric), None),
        digest=status.model.digest if status.model else None,
        learning_rate=training.learning_rate,
        epochs=training.epochs,
        batch_size=training.batch_size,
        began=job.metadata.creation_timestamp or utc_now(),
        ended=status.completion_time,
    )


def check_sessions(template: FederatedJob, folder: RunFolder) -> None:
    """Check that the server can continue with the sessions in its folder.

    Raises:
        FedjobError: If one cannot be read, or the last one cannot be continued.
    """
    sessions = (RunFolder(folder.path / f"session-{number}") for number in count(1))
    jobs = [(session, session.load()) for session in takewhile(lambda each: each.job_file.exists(), sessions)]
    for session, job in jobs[-1:]:
        _check_model(template, session)
        if job.status.phase is not Phase.FAILED:
            check_resumable(session.path, job)


def _check_model(template: FederatedJob, folder: RunFolder) -> None:
    """Check that a session has the model of the manifest.

    Raises:
        FedjobError: If it has another one.
    """
    before, wanted = folder.load().spec.model, template.spec.model
    if (before.name, before.parameters, before.exclude) == (wanted.name, wanted.parameters, wanted.exclude):
        return
    shown = f"{before.name} {json.dumps(dict(before.parameters))}"
    message = f"{folder.path.parent} has sessions of another model: {shown}, exclude {list(before.exclude)}"
    raise UsageError(f"{message}; use that model, or --dir for another folder")
