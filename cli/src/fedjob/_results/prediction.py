"""Predict with a committed model, for `fedjob predict` and `Run.predict`.

This package runs no model itself. It sends the inputs to the route ``/predict``: of a model server if the job has one
on a cluster, and otherwise of a client process that it starts here for this purpose. Many inputs take several requests,
whose replies are joined. A ``model`` is the number of a round, a file, or a file's content. Its *owner* is the client
whose personal model it is, if any.
"""

import json
import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias

from fedjob._cluster.job import ClusterJob
from fedjob._errors import FedjobError, ResultError, UsageError, file_errors
from fedjob._local.checkout import fetched, git_of, title_of
from fedjob._local.code import CHECKOUT_FOLDER, MODULES_FOLDER, Code
from fedjob._local.folder import RunFolder
from fedjob._local.http import call
from fedjob._local.programs import start_predictor
from fedjob._observer import observer, option
from fedjob._results.former_encodings import job_with_encodings
from fedjob._results.inputs import Inputs
from fedjob._results.models import check_has_model, choose_round, manifest_folder
from fedjob._results.own_model import identified
from fedjob._results.requests import example_requests, json_requests, picture_requests
from fedjob._results.source import Source
from fedjob_operator._api.examples import class_names, examples_kind, job_traits
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import client_config, server_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import CLIENT_PORT, MAX_JSON_BODY_BYTES
from fedjob_protocol._numerics.tensors import Block
from fedjob_protocol._registry.references import is_script
from fedjob_protocol._tables.summary import TEXTS, Outcome
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.config import Device

Send: TypeAlias = Callable[[dict[str, Any]], bytes]
"""Sends one request, given its ``body`` or ``files``, and returns the reply."""
Predicted: TypeAlias = tuple[dict[str, Any], dict[str, str]]
"""The answer of ``/predict``, and the classes as the sites spell them."""
LOG_HAZARD_RATIO: Final = "logHazardRatio"
"""The ``scale`` of the outputs of a Cox model."""
_OWNER_SETTINGS: Final = ("index", "data", "trainer", "trainer_path")


def prediction(
    source: Source, inputs: Inputs, *, which: str | None, code: Code | None, model: Path | Block | None = None
) -> Predicted:
    """Predict on this machine, or on the servers of a job that has some.

    Args:
        source: The job.
        inputs: The inputs.
        which: ``final``, ``best`` or the number of a round; ``None`` for the served model, or else the report's.
        code: The job's own trainer. It is never read from the job, because it is executed here.
        model: A pulled or exported file of this job, or its content, instead of ``which``.
    """
    if model is not None and which is not None:
        raise UsageError(f"use {option('--model')} or {option('--checkpoint')}, not both")
    job = source.load()
    check_has_model(source, job)
    if inputs.are_samples and not isinstance(source, ClusterJob):  # they come from the run's own files
        job = job_with_encodings(job)
    if model is None:  # a client's own model may belong to another group
        _refuse_script(job.spec.client_groups[0].trainer)
    if inputs.id_column is not None:
        is_table_job = job.status.survey is not None and not examples_kind(job)
        if inputs.inputs is None or not is_table_job:
            raise UsageError("--id needs a table in --inputs, and a job with the dataset table; omit it")
    reply, names = _answer(source, job, inputs, which, code, model)
    if job_traits(job).outcome is Outcome.SURVIVAL:
        reply["scale"] = LOG_HAZARD_RATIO
    return reply, names


def _refuse_script(trainer: str | None) -> None:
    if is_script(trainer):
        how = "`fedjob model pull --format pt`" if observer().has_terminal else "run.model()"
        raise UsageError(f"the script {trainer} cannot predict; get the weights with {how}, and load them in your code")


def _answer(
    source: Source, job: FederatedJob, inputs: Inputs, which: str | None, code: Code | None, model: Path | Block | None
) -> Predicted:
    if isinstance(source, ClusterJob):
        if inputs.are_samples:
            other = option("--text" if examples_kind(job) == TEXTS else "--image")
            raise UsageError(f"use {option('--inputs')} or {other}; only local runs have held-out examples")
        wants_default_model = (which is None or (which == "best" and job.spec.objective)) and model is None
        if job.spec.serve.replicas and wants_default_model:
            return _predict_on_server(ClusterJob(source.cluster, source.name), job, inputs)
    return _predict_here(source, job, inputs, choose_round(job, which) if model is None else model, code)


def _predict_here(
    source: Source, job: FederatedJob, inputs: Inputs, model: int | Path | Block, code: Code | None
) -> Predicted:
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="fedjob-")))
        file = _model_file(source, job, model, scratch)
        ask = _prepared_requests(job, inputs)
        records = source.rounds(job)
        if isinstance(model, int):
            digest = next((record.digest for record in records if record.round == model), None)
            owner = None
        else:
            digest, owner = identified(job, records, file)
        if digest is None:
            raise ResultError(f"the round log of {source.target} has no round {model!r}")
        if owner is None and (exclude := job.spec.model.exclude):
            message = f"{', '.join(exclude)} stayed at the clients, so the job's model cannot predict"
            remedy = f"pull a client's model with {option('--client')}, and pass it as {option('--model')}"
            raise UsageError(f"spec.model.exclude: {message}; {remedy}")
        if code and code.git:
            code = fetched(code.git)
        trainer_path = code.write(scratch) if code else None
        config = server_config(job, digest=digest, model_file=str(file), trainer_path=trainer_path)
        if owner is not None:  # that client's trainer, held-out examples and units
            of_owner = client_config(job, role=PodRole.CLIENT, index=owner.index, trainer_path=trainer_path)
            config = config.model_copy(update={name: getattr(of_owner, name) for name in _OWNER_SETTINGS})
        _refuse_script(config.trainer)
        if config.trainer is not None and code is None:
            message = f"needs the code of {config.trainer}; set its folder with {option('--trainer-path')}"
            raise UsageError(f"{source.target} {message}{_where_code_is(source, job)}")
        if isinstance(source, ClusterJob):  # this machine may lack the cluster's GPUs
            config = config.model_copy(update={"device": Device.AUTO})
        folder = code.folder if code and git_of(job.spec) else manifest_folder(job)
        client = stack.enter_context(closing(start_predictor(config, log=scratch / "client.log", folder=folder)))
        with observer().waiting("loading the model"):
            url = client.url() + inputs.path
            return ask(lambda part: call(url, "the client", **part)), _class_names(job, records)


def _where_code_is(source: Source, job: FederatedJob) -> str:
    """Return a hint in brackets, if it is known. The code may be a stranger's, so the user has to name it."""
    git = git_of(job.spec)
    if isinstance(source, RunFolder) and (kept := source.path / (CHECKOUT_FOLDER if git else MODULES_FOLDER)).exists():
        return f" (it is in {kept})"
    return f" (check out {title_of(git)})" if git else ""


def _model_file(source: Source, job: FederatedJob, model: int | Path | Block, scratch: Path) -> Path:
    if isinstance(model, Path):
        return model.resolve()
    if isinstance(model, int) and isinstance(source, RunFolder):
        return source.checkpoint(job, model).resolve()
    with file_errors(file := scratch / "model.safetensors"):
        file.write_bytes(source.model(job, model)[0] if isinstance(model, int) else model)
    return file


def _predict_on_server(source: ClusterJob, job: FederatedJob, inputs: Inputs) -> Predicted:
    server = source.model_server(job)
    ask = _prepared_requests(job, inputs)
    headers = source.credential(server)
    reply = ask(lambda part: source.call(server, CLIENT_PORT, inputs.path, headers=headers, **part))
    records: list[RoundRecord] = []
    if job.status.survey is not None:
        with suppress(FedjobError):  # the aggregator of a finished job may be gone; then classes lack their spelling
            records = source.rounds(job, limit=1)
    return reply, _class_names(job, records)


def _takes_files(job: FederatedJob) -> bool:
    """Return whether the model knows the columns that it was trained on, and so can read a table's file itself."""
    return job.status.survey is not None or job.status.columns is not None


def _prepared_requests(job: FederatedJob, inputs: Inputs) -> Callable[[Send], dict[str, Any]]:
    """Check the inputs, and return a function that gets their answer, in several requests if they are many."""
    if examples_kind(job):  # the data set images or texts
        parts, input_names = example_requests(job, inputs)
        names = {"inputs": input_names} if input_names else {}
        return lambda send: _send_all(send, parts) | names
    content = inputs.content(takes_files=_takes_files(job))
    rows = content.get("body", {}).get("inputs")
    if inputs.images:
        pictures = picture_requests(content["files"].items(), MAX_JSON_BODY_BYTES // 2)
        has_folder = any(map(os.path.isdir, inputs.images))  # then the user has to be told which files were read
        names = {"inputs": [*content["files"]]} if has_folder else {}
        return lambda send: _send_all(send, pictures) | names
    parts = json_requests(rows) if rows else iter([content])
    return partial(_send_all, parts=parts)


def _send_all(send: Send, parts: Iterator[dict[str, Any]]) -> dict[str, Any]:
    """Send the requests one after another, and join the lists in their replies."""
    reply = _parsed(send(next(parts)))
    for part in parts:
        more = _parsed(send(part))
        if not more.get("outputs"):  # there are no further held-out examples
            break
        repeats_notes = "files" in part and more.get("notes") == reply.get("notes")
        if repeats_notes:
            more.pop("notes", None)
        for name in more.keys() & {"outputs", "probabilities", "notes", "labels", "inputs", "ids"}:
            reply.setdefault(name, []).extend(more[name])
    return reply


def _parsed(raw: bytes) -> dict[str, Any]:
    try:
        return dict(json.loads(raw))
    except (ValueError, TypeError) as error:
        raise FedjobError(f"the answer is not a JSON object: {raw[:200]!r}") from error


def _class_names(job: FederatedJob, records: list[RoundRecord]) -> dict[str, str]:
    """Return the classes as the sites spell them, by the model's output."""
    if survey := next((record.survey for record in records if record.survey), None):
        return class_names(survey.sites)
    # The data set csv has columns but no survey. Its model outputs positions in the manifest's list of classes.
    classes = job.spec.data.parameters.get("classes") if job.spec.data and job.status.columns else None
    if not isinstance(classes, list):
        return {}
    return {str(number): _class_name(name) for number, name in enumerate(classes)}


def _class_name(listed: object) -> str:
    if isinstance(listed, bool):  # YAML reads a bare yes or no as a boolean
        return "yes" if listed else "no"
    return str(listed)
