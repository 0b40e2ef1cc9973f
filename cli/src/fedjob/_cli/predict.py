"""The command `fedjob predict`: apply a job's model, and print the predictions as lines, JSON or CSV.

A client process or a model server computes them. Its ``reply`` is the JSON of the route ``/predict``, with a list of
``outputs``, and perhaps the ``probabilities`` of the classes and the true ``labels``. ``which`` is the value of
``--checkpoint``, and ``names`` maps the model's classes to their spelling in the sites' data.
"""

import json
import math
import sys
from collections.abc import Mapping
from functools import lru_cache
from pathlib import Path
from typing import Any, Final

from fedjob._cli.output import answer, say
from fedjob._local.code import Code
from fedjob._results.inputs import Inputs
from fedjob._results.prediction import LOG_HAZARD_RATIO, prediction
from fedjob._results.report_prediction import job_predictions
from fedjob._results.source import Source
from fedjob._results.workload import export_of
from fedjob_protocol._storage.prediction_table import PredictedColumns, prediction_table, write_csv
from fedjob_protocol._storage.text_table import aligned
from fedjob_protocol.wire import printable

TITLE_LENGTH: Final = 80
_NO_RISK: Final = (
    "each prediction is a log hazard ratio against a reference patient of the same site, not a risk; "
    "the model has no baseline hazard, which an absolute risk needs"
)


def predict(
    source: Source, inputs: Inputs, *, which: str | None, trainer_path: Path | None, model: Path | None, as_csv: bool
) -> None:
    """Predict with a model of a run or of a job on a cluster, and print the result."""
    if export_of(source.load()).predicts_from_report:
        _show_columns(job_predictions(source, inputs, which, model, trainer_path), as_csv=as_csv)
        return
    code = Code(trainer_path.resolve()) if trainer_path else None
    reply, names = prediction(source, inputs, which=which, code=code, model=model)
    notes: list[str] = list(reply.get("notes") or ())
    if reply.get("scale") == LOG_HAZARD_RATIO:
        notes.append(_NO_RISK)
    for note in notes:
        say(f"note: {printable(note)}", stream=sys.stderr)
    if not as_csv:
        _show(reply, names)
        return
    first_columns = None
    if reply.get("inputs"):
        first_columns = {"row": range(1, len(reply["outputs"]) + 1), "input": reply["inputs"]}
    write_csv(prediction_table(reply, names, first_columns), sys.stdout)


def _show_columns(predicted: PredictedColumns, *, as_csv: bool) -> None:
    for note in predicted.notes:
        say(f"note: {printable(note)}", stream=sys.stderr)
    if as_csv:
        write_csv(predicted.lines(), sys.stdout)
        return
    rows = [[f"{cell:.6g}" if isinstance(cell, float) else str(cell) for cell in line] for line in predicted.lines()]
    answer(predicted._asdict(), *(printable(line).rstrip() for line in aligned(rows)))


def _show(reply: dict[str, Any], names: Mapping[str, str]) -> None:
    """Print an answer of ``/predict``, for tables with the name and probability of each class."""
    outputs = reply["outputs"]
    labels = reply.get("labels")
    probabilities = reply.get("probabilities")
    has_names = bool(names) or "classes" in reply

    @lru_cache(maxsize=1024, typed=True)
    def spelt(value: int | str) -> str:
        return printable(names.get(str(value), str(value)))

    def text(value: object) -> str:
        return spelt(value) if has_names and isinstance(value, int | str) else _text(value)

    if has_names and probabilities:
        reply["classNames"] = list(map(text, reply.get("classes") or range(len(probabilities[0]))))
    lines = [f"model of round {reply.get('round')}"]
    inputs = reply.get("inputs")  # names of images, or texts
    titles = inputs or reply.get("ids")
    shows_probabilities = has_names or "notes" in reply
    for number, output in enumerate(outputs):
        title = _title(titles[number]) if titles else number
        line = f"  {title}: {text(output)}"
        by_class = probabilities[number] if probabilities and shows_probabilities else []
        if by_class:
            line += f"  (probability {max(by_class):.3f})"
        if labels is not None:
            line += f"  (true: {text(labels[number])})"
        if len(by_class) == 2 and not inputs:
            classes = reply.get("classes") or (0, 1)
            line += f"  P({text(classes[1])}) = {by_class[1]:.3f}"
        elif reply.get("scale") == LOG_HAZARD_RATIO:
            ratio = math.exp(output) if output < 700 else math.inf  # exp overflows near 710
            line += f"  (log hazard ratio; hazard ratio {ratio:.3g})"
        lines.append(line)
    is_generated_text = inputs is not None and not has_names
    if labels is not None and not is_generated_text and _are_classes([*outputs, *labels]):
        right = sum(output == label for output, label in zip(outputs, labels, strict=True))
        lines.append(f"{right} of {len(labels)} right")
    answer(reply, *lines)


def _are_classes(values: list[Any]) -> bool:
    return all(isinstance(value, int | str) for value in values)


def _title(entry: Any) -> str:
    """Return the name of an image, or the ends of a text or of a chat's last message."""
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
