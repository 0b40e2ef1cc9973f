"""Read the inputs of a prediction that only the reader of tables understands: files of numbers or texts, and frames."""

import json
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from fedjob._errors import FedjobError, UsageError, file_errors
from fedjob._local.locations import Location
from fedjob._local.processes import run_module
from fedjob._observer import warn
from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._tables.api.frame_converter import is_frame, logical_error, plain_frame


def file_inputs(path: Location, raw: bytes, text_parameters: Mapping[str, Any] | None) -> list[Any]:
    """Let a process of the client read a file, as it reads those of the sites."""
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        with file_errors(copy := Path(scratch, "inputs")):
            copy.write_bytes(raw)  # the path may be a pipe
        if text_parameters is None:
            done = run_module(
                "fedjob_workloads._tables.csv.inputs", str(copy), folder=Path(), task="reading the inputs"
            )
            error = f"{path}: {done.stderr}"
        else:
            command = ("fedjob_workloads._tables.checks.texts", str(copy), Path(path).name)
            done = run_module(*command, folder=Path(), task="reading the texts", text=json.dumps(text_parameters))
            error = done.stderr
    if done.returncode:
        raise UsageError(error)
    return list(json.loads(done.stdout))


@contextmanager
def frame_rows(frame: Any) -> Iterator[list[dict[str, Any]]]:
    """Yield the rows of a data frame, or a pandas Series as one row."""
    if not is_frame(frame):
        frame = frame.to_frame().T.infer_objects().reset_index(drop=True)
    plain = plain_frame(frame, "the data frame")
    for warning in plain.warnings.values():
        warn(warning)
    try:
        rows = plain.rows()
    except (TypeError, ValueError) as error:
        raise UsageError(f"the data frame cannot be used ({error}); keep only the model's columns") from error
    try:
        yield rows
    except FedjobError as error:
        for name in plain.logicals_from_r:  # they were left out, which matters only if needed
            if re.search(rf"(?<!\w){re.escape(name_key(name))}(?!\w)", error.message):
                raise logical_error(name) from error
        raise
