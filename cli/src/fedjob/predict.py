"""``fedjob predict``: predict with a committed model."""

import asyncio
import csv
import io
import json
import sys
import tempfile
import zipfile
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

import numpy as np

from fedjob import EXIT_USAGE, CommandError, answer, file_errors, say
from fedjob.child import request, start_predictor, waiting
from fedjob.folder import RunFolder
from fedjob.kubectl import ClusterJob, Kubectl
from fedjob.models import choose_round
from fedjob.run import MANIFEST_FOLDER_ANNOTATION
from fedjob_operator.build.config import server_config
from fedjob_protocol.routes import CLIENT_PORT, PREDICT_PATH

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

    def content(self) -> dict[str, Any]:
        """Return the ``body`` or ``files`` of a `request` to ``/predict``.

        Raises:
            CommandError: If a file cannot be read.
        """
        if self.inputs is not None and self.images:
            raise CommandError("use --inputs or --image, not both", exit_code=EXIT_USAGE)
        if self.images:
            return {"files": {str(path): _read(path) for path in self.images}}
        return {"body": {"samples": self.samples} if self.inputs is None else {"inputs": read_inputs(self.inputs)}}

    @property
    def path(self) -> str:
        """Path of the request, with the options for images."""
        options = {"size": self.image_size, "invert": "1" if self.is_inverted else None}
        query = urlencode({name: value for name, value in options.items() if value and self.images})
        return f"{PREDICT_PATH}?{query}" if query else PREDICT_PATH


def read_inputs(path: Path) -> list[Any]:
    """Read inputs from a file.

    Args:
        path: JSON with a list (``-`` for standard input), npz with the array ``x`` or a single one, or csv with numbers
            and possibly a header.

    Raises:
        CommandError: If it cannot be read, has another format, or has values that are not finite.
    """
    raw = _read(path)
    formats = {".npz": _parse_npz, ".csv": _parse_csv}
    rows = formats.get(path.suffix.lower(), _parse_json)(path, raw)
    try:
        is_finite = bool(np.isfinite(np.array(rows, dtype=np.float64)).all())
    except (ValueError, TypeError, OverflowError):
        return rows  # not a table of numbers; the client checks whether the model accepts it
    if not is_finite:
        raise _unusable(path, "has a value that is not finite (NaN or infinity); replace it, or remove its row")
    return rows


def _read(path: Path) -> bytes:
    with file_errors(path, exit_code=EXIT_USAGE), sys.stdin.buffer if str(path) == "-" else path.open("rb") as file:
        raw = file.read(MAX_INPUT_BYTES + 1)
    if len(raw) > MAX_INPUT_BYTES:
        raise _unusable(path, f"has more than {MAX_INPUT_BYTES} bytes; divide it")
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


def _parse_csv(path: Path, raw: bytes) -> list[Any]:
    rows = []
    try:
        for number, line in enumerate(csv.reader(io.StringIO(raw.decode("utf-8-sig")))):
            try:
                rows += [[float(cell) for cell in line]] if line else []
            except ValueError:
                if number > 0:  # the first line may be a header
                    raise _unusable(path, f"line {number + 1}: not all cells are numbers: {line!r:.80}") from None
    except (UnicodeDecodeError, csv.Error) as error:
        raise _unusable(path, f"is not a csv file: {error}") from error
    return rows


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
    content = inputs.content()
    digest = next((record.digest for record in run.rounds(job) if record.round == number), None)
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
        raw = asyncio.run(request(client.url() + inputs.path, "the client", **content))
    _show(raw)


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
        raw = source.call(servers[0], CLIENT_PORT, inputs.path, **inputs.content())
    _show(raw)


def _show(raw: bytes) -> None:
    """Print an answer of ``/predict``.

    Raises:
        CommandError: If it is not a JSON object.
    """
    try:
        found = dict(json.loads(raw))
    except (ValueError, TypeError) as error:
        raise CommandError(f"the answer is not a JSON object: {raw[:200]!r}") from error
    outputs, labels = found["outputs"], found.get("labels")
    lines = [f"model of round {found.get('round')}"]
    for number, output in enumerate(outputs):
        label = "" if labels is None else f"  (true: {_text(labels[number])})"
        lines.append(f"  {number}: {_text(output)}{label}")
    if labels is not None and all(isinstance(value, int) for value in [*outputs, *labels]):
        right = sum(output == label for output, label in zip(outputs, labels, strict=True))
        lines.append(f"{right} of {len(labels)} right")
    answer(found, *lines)


def _text(value: object) -> str:
    return f"{value:.4f}" if isinstance(value, float) else json.dumps(value)
