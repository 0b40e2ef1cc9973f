"""Apply a fine-tuned model to a site's pictures or texts."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np

from fedjob_client._datasets.media.examples import LazyExamples
from fedjob_client._policy.examples import TEXT_COLUMNS, set_parameters
from fedjob_client._program.examples import predict_examples
from fedjob_client._program.service import load_job
from fedjob_client._tables.trainer import TableTrainer
from fedjob_client.errors import DataError, ModelError
from fedjob_client.settings import Settings
from fedjob_protocol._storage.prediction_table import prediction_table
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.config import ClientConfig


def example_predictions(
    serving: ClientConfig, own: Mapping[str, Any], path: Path
) -> tuple[Iterator[list[Any]], list[str]]:
    """Return a table of predictions with its header, and notes; ``own`` are the parameters in the site's policy."""
    if not path.exists():
        raise DataError(f"there is no file or folder {path}")
    has_pictures = serving.data.name == IMAGES
    loaded = load_job(serving, Settings())
    trainer, model = loaded.trainer, loaded.model
    if not isinstance(trainer, TableTrainer) or model is None or model.preparation is None:
        raise ModelError(f"{serving.model_file} does not list its classes; ask the coordinator for the model")
    window = model.preparation.design.window
    names, inputs, notes = _pictures(path, own, window) if has_pictures else _texts(path, own)
    trainer.prepare(model.preparation)
    found = predict_examples(trainer, model.params, inputs)
    return prediction_table(found, {}, {"file" if has_pictures else "row": names}), notes


def _texts(path: Path, own: Mapping[str, Any]) -> tuple[list[str], LazyExamples, list[str]]:
    from fedjob_client._datasets.media.text_files import read_texts  # noqa: PLC0415 - imports pyarrow
    from fedjob_client._datasets.media.text_forms import COMPANIONS  # noqa: PLC0415

    if named := {name_key(own[role]) for role in TEXT_COLUMNS if own.get(role) is not None}:
        # As in training, a policy that names its columns offers no others.
        own = {**own, "ignore": [*(own.get("ignore") or ()), *(key for key in COMPANIONS if key not in named)]}
    texts = read_texts(path, own)
    return [str(row + 1) for row in range(len(texts))], texts, []


def _pictures(
    path: Path, own: Mapping[str, Any], window: tuple[float, float] | None
) -> tuple[list[str], LazyExamples, list[str]]:
    from fedjob_client.data.picture_files import SUFFIXES, read_picture  # noqa: PLC0415 - Pillow is optional

    found = [*_visible_files(path)] if path.is_dir() else [path]
    files = [file for file in found if file == path or file.suffix.lower() in SUFFIXES]
    if not files:
        raise DataError(f"{path} has no pictures; name a picture, or a folder with some")
    limit = {"max_pixels": most} if (most := set_parameters(own).get("maxPixels")) else {}

    def read(row: int) -> Any:
        try:
            return read_picture(files[row], window=window, **limit)
        except DataError as error:
            raise DataError(f"{files[row]} {error}") from error

    notes = [f"files that are left out, since they are no pictures: {len(found) - len(files)}"] * (found != files)
    return [*map(str, files)], LazyExamples(read, np.arange(len(files))), notes


def _visible_files(folder: Path) -> Iterator[Path]:
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        yield from (Path(parent, name) for name in sorted(names) if not name.startswith("."))
