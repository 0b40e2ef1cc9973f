"""``fedjob predict``."""

import json
import math
import sys
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

from fedjob._cli.output import answer, say
from fedjob._cluster.client import Cluster
from fedjob._local.code import Code
from fedjob._local.folder import RunFolder
from fedjob._results.inputs import Inputs
from fedjob._results.prediction import LOG_HAZARD_RATIO, prediction
from fedjob._results.source import Source, results_of
from fedjob_operator._api.resolve import has_trees
from fedjob_protocol._storage.prediction_table import prediction_table, write_csv
from fedjob_protocol.wire import printable

TITLE_LENGTH: Final = 80
_NO_RISK: Final = (
    "each prediction is a log hazard ratio against a reference patient of the same site, not a risk; "
    "the model has no baseline hazard, which an absolute risk needs"
)


def predict(
    path: Path,
    inputs: Inputs,
    *,
    which: str | None,
    trainer_path: Path | None,
    model: Path | None = None,
    as_csv: bool = False,
) -> None:
    """Predict with a model of a run, and print the result."""
    _predict(RunFolder(path), inputs, which, trainer_path, model, as_csv=as_csv)


def predict_on_cluster(
    cluster: Cluster,
    name: str,
    inputs: Inputs,
    *,
    which: str | None = None,
    trainer_path: Path | None = None,
    model: Path | None = None,
    as_csv: bool = False,
) -> None:
    """Predict with a model of a job on a cluster, and print the result."""
    _predict(results_of(name, cluster), inputs, which, trainer_path, model, as_csv=as_csv)


def _predict(
    source: Source, inputs: Inputs, which: str | None, trainer_path: Path | None, model: Path | None, *, as_csv: bool
) -> None:
    code = Code(trainer_path.resolve()) if trainer_path else None
    if which == "final" and not has_trees(source.load().spec):  # as released: model servers or a file may answer
        which = None
    found, names = prediction(source, inputs, which=which, code=code, model=model)
    for note in (*(found.get("notes") or ()), *[_NO_RISK] * (found.get("scale") == LOG_HAZARD_RATIO)):
        say(f"note: {printable(note)}", stream=sys.stderr)
    if as_csv:
        leading = (
            {"row": range(1, len(found["outputs"]) + 1), "input": found["inputs"]} if found.get("inputs") else None
        )
        write_csv(prediction_table(found, names, leading), sys.stdout)
    else:
        _show(found, names)


def _show(found: dict[str, Any], names: Mapping[str, str]) -> None:
    """Print an answer of ``/predict``, for tables with the name and probability of each class."""
    outputs, labels, chances = found["outputs"], found.get("labels"), found.get("probabilities")

    @lru_cache(maxsize=1024, typed=True)
    def spelt(value: int | str) -> str:
        return printable(names.get(str(value), str(value)))

    def text(value: object) -> str:
        return spelt(value) if has_names and isinstance(value, int | str) else _text(value)

    has_names = bool(names) or "classes" in found
    if has_names and chances:
        found["classNames"] = list(map(text, found.get("classes") or range(len(chances[0]))))
    lines, inputs = [f"model of round {found.get('round')}"], found.get("inputs")
    titles = inputs or found.get("ids")
    for number, output in enumerate(outputs):
        chance = f"  (probability {max(chances[number]):.3f})" if chances and (has_names or "notes" in found) else ""
        label = "" if labels is None else f"  (true: {text(labels[number])})"
        meaning = ""
        if chances and chance and not inputs and len(chances[number]) == 2:
            meaning = f"  P({text((found.get('classes') or (0, 1))[1])}) = {chances[number][1]:.3f}"
        elif found.get("scale") == LOG_HAZARD_RATIO:
            meaning = f"  (log hazard ratio; hazard ratio {math.exp(output) if output < 700 else math.inf:.3g})"
        title = _title(titles[number]) if titles else number
        lines.append(f"  {title}: {text(output)}{chance}{label}{meaning}")
    is_continued = inputs is not None and not has_names
    if labels is not None and not is_continued and all(isinstance(value, int | str) for value in [*outputs, *labels]):
        right = sum(output == label for output, label in zip(outputs, labels, strict=True))
        lines.append(f"{right} of {len(labels)} right")
    answer(found, *lines)


def _title(entry: Any) -> str:
    """Return the name of a picture, or the ends of a text or of a chat's last message."""
    if isinstance(entry, list):
        return _title(entry[-1].get("content"))
    if isinstance(entry, dict):
        return _title(next(iter(entry.values())))
    line = printable(" ".join(str(entry).split()))
    return line if len(line) <= TITLE_LENGTH else f"{line[: TITLE_LENGTH // 2]}…{line[1 - TITLE_LENGTH // 2 :]}"


def _text(value: object) -> str:
    if isinstance(value, str):
        return printable(json.dumps(value, ensure_ascii=False))
    return f"{value:.4f}" if isinstance(value, float) else json.dumps(value)
