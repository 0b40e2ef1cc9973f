"""The models of a job: show, download and verify them."""

import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from fedjob import EXIT_USAGE, CommandError, answer, file_errors
from fedjob.kubectl import Source
from fedjob_operator.api.status import FederatedJobStatus
from fedjob_operator.api.types import dump
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.conditions import is_finished
from fedjob_protocol.aggregator_api import PARENT_KEY, STATE_KEY, RoundRecord, state_name
from fedjob_protocol.csv_columns import hashed
from fedjob_protocol.description import ModelDescription
from fedjob_protocol.errors import Refusal
from fedjob_protocol.state_dict import as_type, unpacked
from fedjob_protocol.tables.preparation import preparation_of
from fedjob_protocol.tensors import Header, decode, read_header, sha256_of


def choose_round(job: FederatedJob, which: str) -> int:
    """Return the round of the model that ``best``, ``final`` or a number selects.

    Raises:
        CommandError: If there is no such model.
    """
    status = job.status
    name = job.metadata.name
    if status.model is None:
        raise CommandError(f"job {name} has no model yet: it is {status.phase}")
    if which == "final":
        return status.model.round
    if which == "best":
        if status.best is None:
            raise CommandError(f"job {name} has no best model: no objective was evaluated; use final")
        return status.best.round
    if not (which.isascii() and which.isdigit() and len(which) < 10):
        raise CommandError(f"{which!r} is neither best nor final nor the number of a round", exit_code=EXIT_USAGE)
    return int(which)


def show_model(source: Source) -> None:
    """Print round, digest and tensors of the newest model.

    Raises:
        CommandError: If there is no model, or its digest is wrong.
    """
    job = source.load()
    number = choose_round(job, "final")
    assert job.status.model is not None
    digest = job.status.model.digest
    _, path, header = read_model(source, job, number, digest)
    metadata, tensors = dict(header.metadata), header.schema.tensors
    shapes = [{"name": item.name, "dtype": item.dtype, "shape": list(item.shape)} for item in tensors]
    lines = [
        f"file: {path}",
        f"round: {number}",
        f"digest: {digest} (computed from the file)",
        f"parent: {metadata.get(PARENT_KEY, '-')}",
    ]
    if STATE_KEY in metadata:
        lines.append(f"state: {metadata[STATE_KEY]} (state of the strategy, in {Path(state_name(number)).name})")
    lines += [f"  {item.name}  {item.dtype}  {'x'.join(map(str, item.shape)) or 'scalar'}" for item in tensors]
    answer({"round": number, "digest": digest, "path": path, "metadata": metadata, "tensors": shapes}, *lines)


def read_model(source: Source, job: FederatedJob, number: int, digest: str | None) -> tuple[bytes, str, Header]:
    """Return content, path and header of a round's model; ``digest`` is the committed one, if it is known.

    Raises:
        CommandError: If it cannot be read, or has another digest.
    """
    data, path = source.model(job, number)
    if digest is not None and (found := sha256_of(data)) != digest:
        raise CommandError(f"{path} is damaged: its digest is {found}, but {digest} was committed")
    try:
        return data, path, read_header(data)
    except Refusal as error:
        raise CommandError(f"{path}: {error}") from error


def pull(source: Source, *, which: str, kind: str, file: Path | None, force: bool) -> None:
    """Write a model and its card, ``FILE.json``.

    Args:
        source: Where it comes from.
        which: ``best``, ``final`` or the number of a round.
        kind: ``safetensors`` (the checkpoint itself), ``npz``, or ``pt`` for ``torch.load(…, weights_only=True)``.
        file: The file; ``None`` means ``JOB-round-N.KIND``.
        force: Replace an existing file.

    Raises:
        CommandError: If there is no such model, its digest is wrong, or it cannot be written.
    """
    job = source.load()
    number = choose_round(job, which)
    path = file or Path(f"{job.metadata.name}-round-{number}.{kind}")
    if path.exists() and not force:
        raise CommandError(f"{path} exists; use --force to replace it, or another --file", exit_code=EXIT_USAGE)
    records = source.rounds(job)
    known = next((record.digest for record in records if record.round == number), None)
    data, _, header = read_model(source, job, number, known)
    digest = known or sha256_of(data)
    arrays: Mapping[str, Any] = decode(data)[0]
    if kind != "safetensors" and records and records[0].description:
        arrays = _restored(arrays, records[0].description, with_constants=kind == "pt")
    card = path.with_name(f"{path.name}.json")
    content = model_card(job, number, digest, arrays, records) | _inputs(job, header, records)
    with file_errors(path):
        _write(path, kind, data, arrays)
        card.write_text(json.dumps(content, indent=1) + "\n", encoding="utf-8")
    answer(
        {"round": number, "digest": digest, "path": str(path), "card": str(card)},
        f"model: {path} (round {number}{': the initial model, not trained yet' if number == 0 else ''}, {kind})",
        f"digest: {digest}",
        f"card: {card}",
    )


def _restored(arrays: Mapping[str, Any], description: ModelDescription, *, with_constants: bool) -> dict[str, Any]:
    """Return tensors in the types of the trainer's module."""
    try:
        constants = unpacked(description.constants) if with_constants else {}
        return constants | {name: as_type(array, description.dtypes.get(name)) for name, array in arrays.items()}
    except ValueError as error:
        raise CommandError(f"the model's description in round 0 is wrong: {error}; use --format safetensors") from error


def _write(path: Path, kind: str, data: bytes, arrays: Mapping[str, Any]) -> None:
    """Write a model atomically."""
    fresh = path.with_name(f"{path.name}.new")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        if kind == "safetensors":
            fresh.write_bytes(data)
        elif kind == "npz":
            with fresh.open("wb") as file:
                np.savez(file, allow_pickle=False, **arrays)
        else:
            _write_torch(fresh, arrays)
        fresh.replace(path)
    finally:
        fresh.unlink(missing_ok=True)


def _write_torch(path: Path, arrays: Mapping[str, Any]) -> None:
    try:
        import torch  # noqa: PLC0415 - it is large, and optional
    except ImportError:
        message = "--format pt needs PyTorch, which is not installed here: install torch, or use safetensors or npz"
        raise CommandError(message, exit_code=EXIT_USAGE) from None
    torch.save({name: torch.from_numpy(np.array(array)) for name, array in arrays.items()}, path)


def model_card(
    job: FederatedJob, round_number: int, digest: str, arrays: Mapping[str, Any], records: Sequence[RoundRecord]
) -> dict[str, Any]:
    """Return the origin and content of a model, with the chain of digests that leads to it."""
    status = job.status
    record = next((item for item in records if item.round == round_number), None)
    chain = [
        {"round": item.round, "digest": item.digest, "parent": item.parent}
        | ({"base": item.base.digest} if item.base else {})
        for item in records
        if item.round <= round_number
    ]
    return {
        "job": job.metadata.name,
        "uid": job.metadata.uid,
        "seed": job.spec.seed,
        "model": dump(job.spec.model),
        "strategy": job.spec.strategy.name,
        "round": round_number,
        "rounds": {"committed": max(status.rounds.committed, 0), "total": status.rounds.total},
        "phase": status.phase,
        "digest": digest,
        "isBest": status.best is not None and status.best.round == round_number,
        "metrics": dict(record.metrics or {}) if record else {},
        "examples": record.examples if record else None,
        "tensors": {name: {"dtype": str(array.dtype), "shape": list(array.shape)} for name, array in arrays.items()},
        "chain": chain,
    }


def _inputs(job: FederatedJob, header: Header, records: Sequence[RoundRecord]) -> dict[str, Any]:
    """Return the part of a model card that says how the columns of a table become inputs."""
    preparation = preparation_of(header.metadata)
    if preparation is None:
        columns = job.status.columns.model.names if job.status.columns else ()
        return {"columns": list(columns)} if any(hashed(name) != name for name in columns) else {}
    survey = records[0].survey if records else None
    names = {column.key: column.name for column in survey.sites[0].summary.columns} if survey else {}
    return {
        "columns": [names.get(feature.key, feature.key) for feature in preparation.features],
        "inputs": [term.name for term in preparation.terms],
        "preparation": preparation.model_dump(mode="json", by_alias=True, exclude_none=True),
    }


def verify(source: Source) -> None:
    """Check the rounds of a job, and the models that it keeps.

    Raises:
        CommandError: If something is wrong, with all problems.
    """
    job = source.load()
    status = job.status
    # A running job replaces its models.
    kept = sorted({item.round for item in (status.model, status.best) if item}) if is_finished(status) else []
    try:
        records = source.rounds(job)
        damaged = _damaged(source, job, [record for record in records if record.round in kept])
        problems = [*broken_links(records), *dict.fromkeys(_wrong_ends(records, status)), *damaged]
    except CommandError as error:
        records, problems = [], [error.message]
    last = records[-1].digest if records else None
    document = {"job": job.metadata.name, "rounds": len(records) - 1, "digest": last, "problems": problems}
    if problems or not records:
        answer(document)
        found = f": {'; '.join(problems)}" if problems else " has no rounds yet"
        raise CommandError(f"job {job.metadata.name}{found}")
    lines = [f"rounds 0 to {len(records) - 1}: none is missing or repeated, each starts from the model before it"]
    if kept:
        lines.append(f"models of the rounds {', '.join(map(str, kept))}: their digests are those in the round log")
    else:
        lines.append("models: not checked, since the job has not finished; `fedjob model pull` checks the latest")
    answer(document, *lines, f"digest: {last}")


def broken_links(records: Sequence[RoundRecord]) -> Iterator[str]:
    """Yield the problems in the chain of rounds."""
    digests: dict[int, str] = {}
    for expected, record in enumerate(records):
        if record.round != expected:
            yield f"round {record.round} follows round {expected - 1} in the log"
            return
        if record.parent != digests.get(expected - 1):
            yield f"round {expected} does not descend from the model of round {expected - 1}"
        if record.base is not None and record.base.digest != digests.get(record.base.round):
            yield f"round {expected} started from a model that round {record.base.round} did not commit"
        digests[expected] = record.digest


def _wrong_ends(records: Sequence[RoundRecord], status: FederatedJobStatus) -> Iterator[str]:
    """Yield the models in the status that the log does not have; twice if the last model is also the best."""
    for model in (status.model, status.best):
        if model and model.round >= len(records):
            yield f"round {model.round} is committed, but not in the round log"
        elif model and records[model.round].digest != model.digest:
            yield f"the digest of round {model.round} differs between the status and the round log"


def _damaged(source: Source, job: FederatedJob, records: Sequence[RoundRecord]) -> Iterator[str]:
    """Yield the models whose digest or parent differs from their record."""
    for record in records:
        try:
            _, path, header = read_model(source, job, record.round, record.digest)
            if header.metadata.get(PARENT_KEY) != record.parent:
                yield f"{path} and the round log name different parents"
        except CommandError as error:
            yield error.message
