"""Apply a fine-tuned model to new images or texts at a site, for `fedjob-client predict`.

The site's policy decides from where the pretrained base is loaded, and its data parameters say how files are read, as
they did in training. The result is a table with a line for each image or text.
"""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple

import numpy as np
from typing_extensions import override

from fedjob_agent._models.workload import Predictions, ReceivedModel, WorkloadPredict
from fedjob_client._datasets.examples import LazyExamples
from fedjob_client._policy.admission import permitted_model
from fedjob_client._policy.examples import TEXT_COLUMNS
from fedjob_client._policy.offers import set_parameters
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.service import load_job
from fedjob_client.errors import DataError, ModelError
from fedjob_client.settings import Settings
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._storage.prediction_table import prediction_table
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import IMAGES
from fedjob_protocol.config import ClientConfig, DataConfig, ModelConfig
from fedjob_workloads._tables.site.example_prediction import predict_examples


class _NewExamples(NamedTuple):
    """The inputs of a prediction."""

    examples: LazyExamples
    first_column: dict[str, list[str]]
    """The heading and the cells that identify the examples in the table of predictions."""
    notes: list[str]


class FineTuningPredict(WorkloadPredict):
    """Loads a fine-tuned model on its base, and reads images or texts for it."""

    @override
    def served_model(self, job: ClientConfig, policy: SitePolicy) -> ModelConfig:
        return permitted_model(policy, job)

    @override
    def served_data(self, job: ClientConfig) -> DataConfig:
        data_set = model_traits(job.model.name).data_set
        assert data_set is not None
        return DataConfig(name=data_set, parameters=job.data.parameters)

    @override
    def predictions(self, model: ReceivedModel, path: Path, parameters: Mapping[str, Any]) -> Predictions:
        if not path.exists():
            raise DataError(f"there is no file or folder {path}")
        loaded = load_job(model.serving, Settings())  # as a model server would
        trainer = loaded.table  # named after tables, but images and texts have the same kind of trainer
        if trainer is None or loaded.model is None or loaded.model.preparation is None:
            raise ModelError(f"{model.serving.model_file} does not list its classes; ask the coordinator for the model")
        preparation = loaded.model.preparation  # the classes, and the settings with which the sites read their files
        if model.serving.data.name == IMAGES:
            inputs = _images(path, parameters, preparation.design.window)
        else:
            inputs = _texts(path, parameters)
        trainer.prepare(preparation)  # only after the inputs are checked, since this may download the base
        answer = predict_examples(trainer, dict(loaded.model.params), inputs.examples)
        return prediction_table(answer, names={}, leading=inputs.first_column), inputs.notes


def _texts(path: Path, parameters: Mapping[str, Any]) -> _NewExamples:
    from fedjob_workloads._tables.media.text_files import read_texts  # noqa: PLC0415 - imports pyarrow
    from fedjob_workloads._tables.media.text_forms import COMPANIONS  # noqa: PLC0415

    named_columns = {name_key(parameters[role]) for role in TEXT_COLUMNS if parameters.get(role) is not None}
    # The reader adds columns such as `tools` by itself. As in training, it must not if the policy names its columns.
    if named_columns:
        ignored: list[str] = list(parameters.get("ignore") or ())
        ignored += [key for key in COMPANIONS if key not in named_columns]
        parameters = {**parameters, "ignore": ignored}
    texts = read_texts(path, parameters)
    row_numbers = [str(row + 1) for row in range(len(texts))]
    return _NewExamples(texts, first_column={"row": row_numbers}, notes=[])


def _images(path: Path, parameters: Mapping[str, Any], window: tuple[float, float] | None) -> _NewExamples:
    """List one image, or those below a folder. ``window`` is the model's range for values with more than 8 bits."""
    from fedjob_client.data.picture_files import SUFFIXES, read_picture  # noqa: PLC0415 - Pillow is optional

    files = [path]
    notes = []
    if path.is_dir():
        all_files = list(_visible_files(path))
        files = [file for file in all_files if file.suffix.lower() in SUFFIXES]
        if not files:
            raise DataError(f"{path} has no images; name an image, or a folder with some")
        if len(files) < len(all_files):
            notes.append(f"files that are left out, since they are not images: {len(all_files) - len(files)}")
    stated_parameters = set_parameters(parameters)
    max_pixels = stated_parameters.get("maxPixels")
    limit = {"max_pixels": max_pixels} if max_pixels else {}

    def read(row: int) -> Any:
        try:
            return read_picture(files[row], window=window, **limit)
        except DataError as error:
            raise DataError(f"{files[row]} {error}") from error

    images = LazyExamples(read, np.arange(len(files)))
    return _NewExamples(images, {"file": [str(file) for file in files]}, notes)


def _visible_files(folder: Path) -> Iterator[Path]:
    for parent, folders, names in os.walk(folder):
        folders[:] = sorted(name for name in folders if not name.startswith("."))
        for name in sorted(names):
            if not name.startswith("."):
                yield Path(parent, name)


PREDICT: Final = FineTuningPredict()
