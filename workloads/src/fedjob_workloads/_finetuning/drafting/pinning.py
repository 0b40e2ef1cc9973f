"""Choose the model of a drafted fine-tuning job, pin its base, and size the aggregator for it.

A child process pins the base, since that needs the client's libraries and may need a download.
"""

import json
import math
import os
from pathlib import Path
from typing import Any, Final

from fedjob._errors import UsageError
from fedjob._local.processes import BASE_SECONDS, run_module
from fedjob._observer import option
from fedjob_operator._core.diagnostics.needs import ample_volume
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES

PROGRAM: Final = "fedjob_workloads._finetuning.programs.base"
LANGUAGE_MODEL: Final = "language-model"
BYTES_PER_WEIGHT: Final = 4
ADAPTER_SHARE: Final = 0.1
"""A generous size of LoRA adapters, as a share of the base's. The default adapters have a few percent."""


def chosen_model(data: str, *, has_label: bool) -> tuple[str, str]:
    """Return the model for ``images`` or ``texts``, and the reason for it."""
    if data == IMAGES:
        return "image-classifier", "the examples are images"
    if has_label:
        return "text-classifier", "the texts have a label"
    return LANGUAGE_MODEL, f"no label is named; {option('--label')} classifies the texts instead"


def pinned_spec(model: str, base: str, folder: Path, *, lora: bool) -> tuple[dict[str, Any], list[str]]:
    """Return the fields of a spec that follow from the base, and two notes: on the pin, and on the size of updates.

    ``folder`` is that of the manifest, to which the path of a local base is relative.
    """
    spec, weights = _pin_in_child_process(model, base, lora=lora)
    parameters = spec["model"]["parameters"]
    if revision := parameters.get("revision"):
        pin_note = f"the base is pinned to revision {revision[:12]} and to the digest of its files"
    else:
        parameters["base"] = _relative_base(Path(parameters["base"]), folder)
        pin_note = "the base is a folder, pinned to the digest of its files; every client needs a copy"

    update_bytes = BYTES_PER_WEIGHT * weights
    lora_hint = f"{option('--lora', 'True')} sends only small adapters"
    if lora:
        update_bytes = math.ceil(update_bytes * ADAPTER_SHARE)
        size_note = f"LoRA adapters are trained; the base's {weights:,} weights stay as they are"
    elif model == "text-classifier":
        exception = "except for the embeddings of the tokens (frozenEmbeddings)"
        size_note = f"the base's {weights:,} weights are trained {exception}; {lora_hint}"
    else:
        megabytes = math.ceil(update_bytes / 1e6)
        size_note = f"all {weights:,} weights are trained, so each update has {megabytes:,} MB; {lora_hint}"
    _size_aggregator(spec, update_bytes)
    return spec, [pin_note, size_note]


def _pin_in_child_process(model: str, base: str, *, lora: bool) -> tuple[dict[str, Any], int]:
    """Return the fields of the spec, and the number of the base's weights."""
    arguments = [model, base]
    if lora:
        arguments.append("lora")
    process = run_module(PROGRAM, *arguments, folder=Path(), task=f"fetching {base}", seconds=BASE_SECONDS)
    if process.returncode:
        message = process.stderr
        names_model = model in message  # the base does not suit it, perhaps because the user meant a classifier
        if model == LANGUAGE_MODEL and names_model:
            message += f". To classify texts, add {option('--label')}"
        raise UsageError(message)
    answer = json.loads(process.stdout)
    return answer["spec"], answer["weights"]


def _relative_base(base: Path, folder: Path) -> str:
    """Return the path from ``folder`` to a base, with a leading dot that tells it from a name on the hub."""
    relative = Path(os.path.relpath(base.resolve(), folder)).as_posix()
    looks_like_path = relative.startswith(".") and "/" in relative  # such as ../bert
    if looks_like_path:
        return relative
    return f"./{relative}"


def _size_aggregator(spec: dict[str, Any], update_bytes: int) -> None:
    """Set the aggregator's storage in a spec, and raise the limit on the model's size if it is tight."""
    generous_limit = 2 * update_bytes
    if generous_limit > DEFAULT_MAX_MODEL_BYTES:
        spec["model"]["maxBytes"] = generous_limit
    stored_bytes = ample_volume(spec.get("strategy", {}).get("name", "FedAvg"), update_bytes)
    gibibytes = max(math.ceil(stored_bytes / 2**30), 1)
    spec["aggregator"] = {"storage": {"size": f"{gibibytes}Gi"}}
