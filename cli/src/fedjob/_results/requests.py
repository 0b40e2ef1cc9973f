"""Divide the inputs of `fedjob predict` among requests to the route ``/predict`` of a client or a model server.

The route limits both the size of a request and its time. So rows are divided by their bytes, images and texts go in
small batches, and each text that a model has to continue goes alone.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, TypeAlias

from fedjob._errors import UsageError
from fedjob._local.locations import Location
from fedjob._observer import option
from fedjob._results.inputs import Inputs, picture_files, read_input
from fedjob._tables import table_commands
from fedjob_operator._api.examples import examples_kind, job_traits
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.config import server_config
from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES, MAX_TABLE_BYTES
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.wire import printable

Requests: TypeAlias = Iterator[dict[str, Any]]
"""The ``body`` or the ``files`` of each request."""
EXAMPLES: Final = 32
"""The most images or texts to classify in one request."""
CONTINUATIONS: Final = 1
"""The most texts to continue in one request."""
FORM_BYTES: Final = 16 << 20
"""The most bytes of images in one request."""


def example_requests(job: FederatedJob, inputs: Inputs) -> tuple[Requests, list[Any]]:
    """Return the requests for a model of images or texts, and the name or text of each input.

    Raises:
        FedjobError: If the inputs are of another kind, or cannot be read.
    """
    takes_images = examples_kind(job) == IMAGES
    file = inputs.inputs
    if inputs.image_size or inputs.is_inverted:
        needless = option("--image-size" if inputs.image_size else "--invert")
        raise UsageError(f"this model prepares its inputs as in training; omit {needless}")
    if takes_images and (inputs.texts or file):
        wrong = option("--inputs" if file else "--text")
        raise UsageError(f"this model takes images; use {option('--image')}, not {wrong}")
    if not takes_images and inputs.images:
        raise UsageError(f"this model takes texts; use {option('--text')}, not {option('--image')}")
    if file and inputs.texts:
        raise UsageError(f"use {option('--inputs')} or {option('--text')}, not both")
    batch_size = CONTINUATIONS if job_traits(job).generates_text else EXAMPLES
    if inputs.are_samples:  # the client takes its own held-out examples
        starts = range(0, max(inputs.samples, 1), batch_size)
        requests = ({"body": {"samples": min(batch_size, inputs.samples - start), "start": start}} for start in starts)
        return requests, []
    if takes_images:
        paths = [*picture_files(inputs.images)]
        for path in paths:  # before the model is loaded
            is_stdin = str(path) == "-"
            if isinstance(path, Path) and not is_stdin and not path.exists():
                raise UsageError(f"{path}: there is no such file or folder")
        names = [printable(str(path)) for path in paths]
        return picture_requests(zip(names, map(read_input, paths), strict=True), FORM_BYTES), names
    texts = _texts_in(job, file, inputs.encoding) if file else [*inputs.texts]
    return json_requests(texts, batch_size), texts


def _texts_in(job: FederatedJob, path: Location, encoding: str | None) -> list[Any]:
    """Return the texts of a JSON list, or of a file like those of the sites."""
    raw = read_input(path, MAX_TABLE_BYTES, encoding)
    parameters = server_config(job, digest=sha256_of(b"")).data.parameters  # any digest will do for these
    if encoding:  # the copy is in UTF-8, whatever the job's own files are in
        parameters = {**parameters, "encoding": None}
    with suppress(ValueError):  # a JSON list needs no client program
        if raw.lstrip().startswith(b"[") and (listed := json.loads(raw)):
            return list(listed)
    return table_commands().file_inputs(path, raw, parameters)


def picture_requests(files: Iterable[tuple[str, bytes]], most_bytes: int) -> Requests:
    """Yield forms with up to ``most_bytes`` of images. A larger image goes alone."""
    form: dict[str, bytes] = {}
    for name, content in files:
        size = len(content) + sum(map(len, form.values()))
        is_full = len(form) == EXAMPLES or size > most_bytes
        is_repeated = name in form
        if form and (is_full or is_repeated):
            yield {"files": form}
            form = {}
        form[name] = content
    yield {"files": form}


def json_requests(rows: Sequence[Any], most: int | None = None) -> Requests:
    """Yield bodies with at most ``most`` inputs."""
    start = 0
    size = 0
    for number, row in enumerate(rows):
        length = len(json.dumps(row)) + len(", ")
        is_too_large = size + length > MAX_JSON_BODY_BYTES - len('{"inputs": }')
        pending_rows = number - start
        if pending_rows and (pending_rows == most or is_too_large):
            yield {"body": {"inputs": rows[start:number]}}
            start = number
            size = 0
        size += length
    yield {"body": {"inputs": rows[start:]}}
