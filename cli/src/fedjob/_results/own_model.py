"""Get one client's own model from its state folder, for `fedjob model pull --client`.

A client's *own* model is the job's with that client's personal layers, or the one that it has trained alone. It passes
through no aggregator, hub or operator: a child process puts it together from the checkpoint and the client's files. An
`OwnModel` is its identity, which is also stored in the file.
"""

import json
import tempfile
from collections.abc import Sequence
from pathlib import Path

from fedjob._errors import EXIT_USAGE, ResultError, UsageError, file_errors
from fedjob._local.folder import RunFolder
from fedjob._local.large_files import content_of
from fedjob._local.processes import run_module, seconds_with_model
from fedjob._observer import option
from fedjob._results.source import Source
from fedjob_operator._api.stateless import STATE_VOLUME
from fedjob_operator._api.types import dump
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.claims import client_claims
from fedjob_operator._core.state.clients import client_group, client_name, groups_of, pod_index, site_name
from fedjob_protocol._codes.errors import Refusal, quote, shortened
from fedjob_protocol._numerics.tensors import Block, read_header, sha256_of
from fedjob_protocol._storage.own_model import OwnModel, own_model_of
from fedjob_protocol.aggregator_api import RoundRecord


def wanted_model(job: FederatedJob, client: str | int, checkpoint: str, *, is_alone: bool) -> OwnModel:
    """Return the identity of a client's model; raise `UsageError` if the job has no such client or model."""
    index = _index_of(job, str(client))
    spec = job.spec
    name = job.metadata.name
    if is_alone and not spec.training.local_baseline:
        raise UsageError(f"the clients of job {name} have not trained alone; run it with spec.training.localBaseline")
    has_personal_layers = bool(spec.model.exclude)
    if not is_alone and not has_personal_layers:
        other = f", or add {option('--alone', 'True')}" if spec.training.local_baseline else ""
        raise UsageError(
            f"job {name} has no personal layers (spec.model.exclude), so all its clients have the job's model; omit "
            f"{option('--client')}{other}"
        )
    return OwnModel(
        job_uid=job.training_uid, client=client_name(job, index), index=index, is_alone=is_alone, checkpoint=checkpoint
    )


def _indices(job: FederatedJob) -> list[int]:
    return [index for entry, _ in groups_of(job) for index in range(entry.first, entry.first + entry.count)]


def _index_of(job: FederatedJob, typed: str) -> int:
    """Find a client by its name, else by the name of its site, else by its index."""
    indices = _indices(job)
    for name_of in (client_name, site_name, lambda _, index: str(index)):
        if matches := [index for index in indices if name_of(job, index) == typed]:
            return matches[0]
    names = shortened([site_name(job, index) for index in indices], 8)
    raise UsageError(f"job {job.metadata.name} has no client {quote(typed)}; use an index, or one of {names}")


def read_own_model(
    source: Source,
    job: FederatedJob,
    wanted: OwnModel,
    checkpoint: Block,
    records: Sequence[RoundRecord],
    state_dir: Path | None,
) -> Block:
    """Return the file with all tensors. ``records`` end with the round of the checkpoint.

    Raises:
        FedjobError: If the client's state is not here, or has no such model.
    """
    state_dir = (state_dir or _state_dir(source, job, wanted)).absolute()
    last_trained_round = _last_trained_round(records, wanted.index)
    has_custom_algorithm = job.spec.strategy.traits is not None
    state = state_dir / wanted.job_uid
    if not (state / f"client-{wanted.index}").is_dir():
        raise _missing_state_error(wanted, state_dir, has_trained=last_trained_round is not None)
    with tempfile.TemporaryDirectory(prefix="fedjob-") as name, file_errors(scratch := Path(name)):
        (scratch / "shared").write_bytes(checkpoint)
        request = {
            "own": dump(wanted),
            "modelFile": str(scratch / "shared"),
            "exclude": job.spec.model.exclude,
            "state": str(state),
            # A user's algorithm may let a client answer without a training.
            "trainedRound": None if has_custom_algorithm else last_trained_round,
        }
        module = "fedjob_client._checks.own_model"
        task = "reading the client's state"
        seconds = seconds_with_model(len(checkpoint))
        process = run_module(
            module, str(scratch / "own"), folder=scratch, task=task, text=json.dumps(request), seconds=seconds
        )
        if process.returncode:
            raise ResultError(process.stderr)
        return content_of(scratch / "own")


def _last_trained_round(records: Sequence[RoundRecord], client: int) -> int | None:
    for record in reversed(records):
        has_update = any(update.client == client and update.examples for update in record.contributors)
        if has_update and record.round > 0:  # round 0 only stores the initial model
            return record.round
    return None


def identified(job: FederatedJob, records: Sequence[RoundRecord], file: Path) -> tuple[str, OwnModel | None]:
    """Return the digest of a file, and its identity if it is a client's; raise `FedjobError` for a foreign one."""
    with file_errors(file, exit_code=EXIT_USAGE):
        data = content_of(file)
    try:
        digest = sha256_of(data)
        identity = own_model_of(read_header(data).metadata)
    except (Refusal, ValueError):
        raise UsageError(f"{file} is not a whole model in the format safetensors; pull it in that format") from None
    checkpoint_digest = identity.checkpoint if identity else digest
    is_committed = checkpoint_digest in {record.digest for record in records}
    names_unknown_client = identity is not None and identity.index not in _indices(job)
    if not is_committed or names_unknown_client:
        raise UsageError(f"{file} is not a model of job {job.metadata.name}; name the run or job that it comes from")
    return digest, identity


def _state_dir(source: Source, job: FederatedJob, wanted: OwnModel) -> Path:
    if client_group(job, wanted.index).external is not None:
        command = f"fedjob-client export {job.metadata.name}"
        if wanted.is_alone:
            command += " --alone"
        raise UsageError(f"the {wanted.title} is only at its site; export it there with `{command}`")
    if isinstance(source, RunFolder):
        return source.path / "clients"
    if claim := client_claims(job, pod_index(job, wanted.index)).get(STATE_VOLUME):
        guide = "docs/training/personal-models.md"
        place = f"is on the claim {claim['metadata']['name']}; copy that to a folder, as {guide} shows"
    else:
        place = "has no claim (spec.clientState), so it ends with its pod; copy that pod's FEDJOB_STATE_DIR to a folder"
    raise UsageError(f"the {wanted.title} {place}, and name the folder with {option('--state-dir')}")


def _missing_state_error(wanted: OwnModel, state_dir: Path, *, has_trained: bool) -> ResultError:
    if not has_trained:
        return ResultError(f"there is no {wanted.title}: it has not trained up to this round; choose another client")
    jobs = sorted({folder.parent.name for folder in state_dir.glob("*/client-*")})
    if jobs and wanted.job_uid not in jobs:
        problem = f"has the state of another job ({shortened(jobs, 3)}), not of {wanted.job_uid}"
        return ResultError(f"{state_dir} {problem}; use the folder that this job has written")
    lacking = state_dir / wanted.job_uid / f"client-{wanted.index}"
    return ResultError(f"the state of {wanted.client} is lost or elsewhere: there is no folder {lacking}; restore it")
