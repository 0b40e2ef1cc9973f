"""``fedjob predict``: predict with a committed model."""

import asyncio
import io
import json
import sys
import tempfile
import zipfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

import numpy as np

from fedjob import EXIT_USAGE, CommandError, answer, file_errors, say
from fedjob.child import request, run_module, start_predictor, waiting
from fedjob.folder import RunFolder
from fedjob.kubectl import ClusterJob, Kubectl
from fedjob.models import choose_round
from fedjob.run import MANIFEST_FOLDER_ANNOTATION
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.build.config import server_config
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.routes import CLIENT_PORT, MAX_JSON_BODY_BYTES, MAX_TABLE_BYTES, PREDICT_PATH
from fedjob_protocol.wire import printable

MAX_INPUT_BYTES: Final = 64 << 20


@dataclass(frozen=True, slots=True, kw_only=True)
class Inputs:
    """Inputs to predict: a file, images, or held-out examples of the job."""

    inputs: Path | None
    """File for `read_inputs`."""
    images: tuple[Path, ...]
    image_size: str | None
    is_inverted: bool
    samples: int
    """Number of held-out examples if there is neither a file nor an image."""

    def content(self, *, takes_files: bool = False) -> dict[str, Any]:
        """Return the ``body`` or ``files`` of a `request` to ``/predict``.

        With ``takes_files`` the model knows its columns, and gets a table as it is.

        Raises:
            CommandError: If a file cannot be read.
        """
        if self.inputs is not None and self.images:
            raise CommandError("use --inputs or --image, not both", exit_code=EXIT_USAGE)
        if self.images:
            return {"files": {str(path): _read(path) for path in self.images}}
        if self.inputs is None:
            return {"body": {"samples": self.samples}}
        raw = _read(self.inputs, MAX_TABLE_BYTES if takes_files else MAX_INPUT_BYTES)
        if takes_files and _parser(self.inputs, raw) is _parse_table:
            return {"files": {self.inputs.name: raw}}
        return {"body": {"inputs": _rows(self.inputs, raw)}}

    @property
    def path(self) -> str:
        """Path of the request, with the options for images."""
        options = {"size": self.image_size, "invert": "1" if self.is_inverted else None}
        query = urlencode({name: value for name, value in options.items() if value and self.images})
        return f"{PREDICT_PATH}?{query}" if query else PREDICT_PATH


def read_inputs(path: Path) -> list[Any]:
    """Read inputs from a file.

    Args:
        path: JSON with a list (``-`` for standard input), npz with the array ``x`` or a single one, or a table of
            numbers.

    Raises:
        CommandError: If it cannot be read, has another format, or has values that are not finite.
    """
    return _rows(path, _read(path))


def _parser(path: Path, raw: bytes) -> Callable[[Path, bytes], list[Any]]:
    by_suffix = {".npz": _parse_npz, ".json": _parse_json, ".csv": _parse_table, ".tsv": _parse_table}
    start = raw[:1024].decode(json.detect_encoding(raw), errors="ignore").lstrip()
    return by_suffix.get(path.suffix.lower(), _parse_json if start[:1] in "[{" else _parse_table)


def _rows(path: Path, raw: bytes) -> list[Any]:
    rows = _parser(path, raw)(path, raw)
    try:
        is_finite = bool(np.isfinite(np.array(rows, dtype=np.float64)).all())
    except (ValueError, TypeError, OverflowError):
        return rows  # not a table of numbers; the client checks whether the model accepts it
    if not is_finite:
        raise _unusable(path, "has a value that is not finite (NaN or infinity); replace it, or remove its row")
    return rows


def _read(path: Path, most: int = MAX_INPUT_BYTES) -> bytes:
    with file_errors(path, exit_code=EXIT_USAGE), sys.stdin.buffer if str(path) == "-" else path.open("rb") as file:
        raw = file.read(most + 1)
    if len(raw) > most:
        raise _unusable(path, f"has more than {most} bytes; divide it")
    return raw


def _parse_json(path: Path, raw: bytes) -> list[Any]:
    try:
        value = json.loads(raw)
    except ValueError as error:
        raise _unusable(path, f"is not valid JSON: {error}") from error
    if not isinstance(value, list):
        raise _unusable(path, f"has a {type(value).__name__}, expected a list of inputs")
    return value


def _parse_npz(path: Path, raw: bytes) -> list[Any]:
    try:
        with np.load(io.BytesIO(raw), allow_pickle=False) as arrays:
            names = list(arrays)
            if "x" not in names and len(names) != 1:
                raise _unusable(path, f"has the arrays {', '.join(sorted(names)) or 'none'}, expected one named x")
            array = arrays["x" if "x" in names else names[0]]
    except (ValueError, OSError, EOFError, zipfile.BadZipFile) as error:
        raise _unusable(path, f"is not an npz file with numbers: {str(error)[:200]}") from error
    if array.dtype.kind not in "biuf" or array.ndim < 1:
        raise _unusable(path, f"has {array.dtype} of shape {array.shape}, expected rows of numbers")
    rows: list[Any] = array.astype(np.float64).tolist()
    return rows


def _parse_table(path: Path, raw: bytes) -> list[Any]:
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        copy = Path(scratch) / "inputs"  # the path may be a pipe
        copy.write_bytes(raw)
        done = run_module("fedjob_client.data.csv_inputs", str(copy), folder=Path(), task="reading the inputs")
    if done.returncode:
        raise _unusable(path, done.stderr)
    return list(json.loads(done.stdout))


def _unusable(path: Path, problem: str) -> CommandError:
    return CommandError(f"{path}: {problem}", exit_code=EXIT_USAGE)


def predict(path: Path, inputs: Inputs, *, which: str, trainer_path: Path | None) -> None:
    """Predict with a model of a run, and print the result.

    Args:
        path: Folder of the run.
        inputs: What to predict.
        which: ``final``, ``best`` or the number of a round.
        trainer_path: Folder of the run's own trainer. It is never read from the run, because its code is executed here.

    Raises:
        CommandError: If there is no model, its trainer is not given, or the inputs are not valid.
    """
    run = RunFolder(path)
    job = run.load()
    number = choose_round(job, which)
    file = run.checkpoint(job, number)
    if exclude := job.spec.model.exclude:
        message = f"{', '.join(exclude)} were kept on the clients and are untrained here"
        say(f"note: spec.model.exclude: {message}; /predict of a client has its own", stream=sys.stderr)
    content, records = inputs.content(takes_files=_takes_files(job)), run.rounds(job)
    digest = next((record.digest for record in records if record.round == number), None)
    if digest is None:
        raise CommandError(f"the round log of {path} has no round {number}")
    config = server_config(
        job,
        digest=digest,
        model_file=str(file.resolve()),
        trainer_path=None if trainer_path is None else str(trainer_path.resolve()),
    )
    if config.trainer is not None and trainer_path is None:
        message = f"{path} needs the code of {config.trainer}; set its folder with --trainer-path"
        raise CommandError(message, exit_code=EXIT_USAGE)
    home = Path(job.metadata.annotations.get(MANIFEST_FOLDER_ANNOTATION, "."))
    home = home if home.is_dir() else Path()  # the run may come from another machine
    with (
        tempfile.TemporaryDirectory(prefix="fedjob-") as scratch,
        closing(start_predictor(config, log=Path(scratch) / "client.log", folder=home)) as client,
        waiting("loading the model"),
    ):
        url = client.url() + inputs.path
        found = _ask(lambda part: asyncio.run(request(url, "the client", **part)), content)
    _show(found, _class_names(job, records))


def predict_on_cluster(kubectl: Kubectl, name: str, inputs: Inputs) -> None:
    """Predict with the model that a job on a cluster serves, and print the result.

    Raises:
        CommandError: If no server is ready, or the inputs are not valid.
    """
    job = kubectl.job(name)
    if inputs.inputs is None and not inputs.images:
        raise CommandError("use --inputs or --image; only local runs have held-out examples", exit_code=EXIT_USAGE)
    with kubectl.proxy() as proxy:
        source = ClusterJob(kubectl, name, proxy)
        servers = source.ready_pods(job, "server")
        if not servers:
            hint = "set spec.serve.replicas, or download the model with `fedjob model pull`"
            raise CommandError(f"job {name} has no server that is ready; {hint}")
        content = inputs.content(takes_files=_takes_files(job))
        found = _ask(lambda part: source.call(servers[0], CLIENT_PORT, inputs.path, **part), content)
        records: list[RoundRecord] = []
        if job.status.survey is not None:
            with suppress(CommandError):  # the aggregator of a finished job may be gone; then labels show as keys
                records = source.rounds(job, limit=1)
    _show(found, _class_names(job, records))


def _takes_files(job: FederatedJob) -> bool:
    return job.status.survey is not None or job.status.columns is not None


def _ask(send: Callable[[dict[str, Any]], bytes], content: dict[str, Any]) -> dict[str, Any]:
    """Return the answer of ``/predict``, from several requests if the inputs are too many for one."""
    rows = content.get("body", {}).get("inputs")
    parts = ({"body": {"inputs": batch}} for batch in _batches(rows)) if rows else iter([content])
    found = _parsed(send(next(parts)))
    for part in parts:
        more = _parsed(send(part))
        for name in more.keys() & {"outputs", "probabilities", "notes"}:
            found.setdefault(name, []).extend(more[name])
    return found


def _batches(rows: list[Any]) -> Iterator[list[Any]]:
    start = size = 0
    for number, row in enumerate(rows):
        length = len(json.dumps(row)) + len(", ")
        if size and size + length > MAX_JSON_BODY_BYTES - len('{"inputs": }'):
            yield rows[start:number]
            start, size = number, 0
        size += length
    yield rows[start:]


def _parsed(raw: bytes) -> dict[str, Any]:
    try:
        return dict(json.loads(raw))
    except (ValueError, TypeError) as error:
        raise CommandError(f"the answer is not a JSON object: {raw[:200]!r}") from error


def _class_names(job: FederatedJob, records: list[RoundRecord]) -> dict[str, str]:
    """Return the classes as the sites spell them, by the model's output."""
    if survey := next((record.survey for record in records if record.survey), None):
        return {level.key: level.name for site in reversed(survey.sites) for level in site.summary.outcome.levels}
    classes = job.spec.data.parameters.get("classes") if job.spec.data and job.status.columns else None
    names = enumerate(classes if isinstance(classes, list) else ())
    return {str(number): ("no", "yes")[name] if isinstance(name, bool) else str(name) for number, name in names}


def _show(found: dict[str, Any], names: Mapping[str, str]) -> None:
    """Print an answer of ``/predict``, for tables with the name and probability of each class."""
    outputs, labels, chances = found["outputs"], found.get("labels"), found.get("probabilities")
    for note in found.get("notes") or ():
        say(f"note: {printable(note)}", stream=sys.stderr)

    @lru_cache(maxsize=1024, typed=True)
    def spelt(value: int | str) -> str:
        return printable(names.get(str(value), str(value)))

    def text(value: object) -> str:
        return spelt(value) if has_names and isinstance(value, int | str) else _text(value)

    has_names = bool(names) or "classes" in found
    if has_names and chances:
        found["classNames"] = list(map(text, found.get("classes") or range(len(chances[0]))))
    lines = [f"model of round {found.get('round')}"]
    for number, output in enumerate(outputs):
        chance = f"  (probability {max(chances[number]):.3f})" if chances and (has_names or "notes" in found) else ""
        label = "" if labels is None else f"  (true: {text(labels[number])})"
        lines.append(f"  {number}: {text(output)}{chance}{label}")
    if labels is not None and all(isinstance(value, int | str) for value in [*outputs, *labels]):
        right = sum(output == label for output, label in zip(outputs, labels, strict=True))
        lines.append(f"{right} of {len(labels)} right")
    answer(found, *lines)


def _text(value: object) -> str:
    return f"{value:.4f}" if isinstance(value, float) else json.dumps(value)
