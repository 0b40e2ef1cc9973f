"""Read the images or texts of a request to ``/predict``, and turn a trainer's outputs for them into its answer.

This serves every trainer on the data sets ``images`` and ``texts``, also a custom one. New inputs pass through the same
readers as a site's files.
"""

import json
import tempfile
from collections.abc import Mapping, Sequence
from itertools import groupby
from pathlib import Path, PurePosixPath
from typing import Any, Final
from urllib.parse import unquote

import numpy as np

from fedjob_client._datasets.examples import LazyExamples, PromptAnswer
from fedjob_client._training.surveyed import PredictionInputs, SurveyedTrainer
from fedjob_client.errors import DataError
from fedjob_client.trainer import Params
from fedjob_protocol._codes.errors import quote
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.summary import IMAGES
from fedjob_workloads._tables.site.prediction import answer_of

_TEXT_FORMS: Final = 'a text, {"text": …}, {"prompt": …} or {"messages": [{"role": "user", "content": …}]}'
_FOR_INPUTS: Final = ("text", "prompt", "answer", "messages", "label", "maxCharacters")
"""The parameters that hold for new texts. The others describe how a site saved its file."""


def answer_for_examples(trainer: SurveyedTrainer, params: Params, asked: PredictionInputs) -> dict[str, Any]:
    """Return the fields of the answer to a request."""
    if asked.samples is not None:
        return predict_samples(trainer, params, asked.start, asked.samples)
    assert trainer.preparation is not None
    design = trainer.preparation.design
    parameters = trainer.config.data.parameters
    if design.data_set == IMAGES:  # the job itself may call its data by a name from the sites' policies
        return predict_examples(trainer, params, pictures_of(asked.files, parameters, design.window))
    texts = [text for name, content in asked.files for text in texts_in(name, content, parameters)]
    return predict_examples(trainer, params, texts or texts_of(asked.inputs, parameters))


def pictures_of(
    files: Sequence[tuple[str, bytes]], parameters: Mapping[str, Any], window: Sequence[float] | None
) -> LazyExamples:
    """Return uploaded images, which are decoded one by one as in training.

    ``window`` has the values that become black and white in an image with more than 8 bits.
    """
    from fedjob_client.data.picture_files import read_picture  # noqa: PLC0415 - Pillow is optional

    if not files:
        raise DataError("this model takes images as the files of a form, as in curl -F file=@cat.jpg")
    limit = {"max_pixels": parameters["maxPixels"]} if parameters.get("maxPixels") else {}

    def read(row: int) -> Any:
        name, content = files[row]
        try:
            return read_picture(content, window=window, **limit)
        except DataError as error:
            raise DataError(f"{unquote(name)} {error}") from error

    return LazyExamples(read, np.arange(len(files)))


def texts_in(name: str, content: bytes, parameters: Mapping[str, Any]) -> list[Any]:
    """Return the texts of a file, whose columns have the job's names or the usual ones."""
    from fedjob_workloads._tables.media.text_files import read_texts  # noqa: PLC0415 - pyarrow, only after a fork
    from fedjob_workloads._tables.media.text_forms import COMPANIONS  # noqa: PLC0415

    settings = {key: parameters[key] for key in _FOR_INPUTS if key in parameters}
    # Of the job's ignored columns, keep only those that the reader could take for a part of the text.
    settings["ignore"] = [column for column in parameters.get("ignore") or () if name_key(column) in COMPANIONS]
    with tempfile.TemporaryDirectory(prefix="fedjob-") as scratch:
        file = Path(scratch, f"inputs{_safe_extension(name)}")
        file.write_bytes(content)
        try:
            return list(read_texts(file, settings))
        except DataError as error:
            raise DataError(str(error).replace(str(file), name).replace(file.name, name)) from error


def _safe_extension(name: str) -> str:
    """Return the end of an uploaded file's name that tells its format, such as ``.jsonl.gz``, without odd parts."""
    last_two = PurePosixPath(name).suffixes[-2:]
    return "".join(suffix for suffix in last_two if suffix.removeprefix(".").isalnum() and len(suffix) < 12)


def texts_of(entries: Any, parameters: Mapping[str, Any]) -> list[Any]:
    """Return the texts of a request. Each is read as a line of a site's file would be."""
    if not isinstance(entries, list) or not entries:
        raise DataError(f"inputs: expected a list, each of whose entries is {_TEXT_FORMS}")
    for index, entry in enumerate(entries):
        if not isinstance(entry, str | list | dict) or entry in ([], {}):
            raise DataError(f"inputs[{index}]: expected {_TEXT_FORMS}, found {quote(json.dumps(entry))}")
    rows = [_as_row(entry) for entry in entries]
    texts = []
    # All lines of a file need the same keys, so each run of such rows is read as a file of its own.
    for _, alike in groupby(rows, key=sorted):
        json_lines = "".join(f"{json.dumps(row)}\n" for row in alike)
        texts += texts_in("inputs", json_lines.encode(), parameters)
    return texts


def _as_row(entry: Any) -> dict[str, Any]:
    if isinstance(entry, dict):
        return entry
    return {"text": entry} if isinstance(entry, str) else {"messages": entry}


def as_entry(text: Any) -> Any:
    """Return a text in the form that `texts_of` reads."""
    return {"prompt": text.prompt} if isinstance(text, PromptAnswer) else text


def predict_examples(trainer: SurveyedTrainer, params: Params, inputs: Any) -> dict[str, Any]:
    """Return the fields of the answer: classes by name with their probabilities, or continuations."""
    outputs = np.asarray(trainer.predict(params, inputs))
    are_texts = outputs.dtype.kind in "OU"
    if are_texts:
        return {"outputs": [*map(str, outputs)]}
    return answer_of(outputs, class_names(trainer))


def predict_samples(trainer: SurveyedTrainer, params: Params, start: int, count: int) -> dict[str, Any]:
    """Return the fields of the answer for some held-out examples, with their labels or their texts."""
    assert trainer.dataset is not None
    try:
        test = trainer.dataset.test
    except DataError as error:
        raise DataError(f"there are no held-out examples here ({error}); send images or texts") from error
    # Folders are read class by class, so the first examples would all be of one.
    rows = np.random.default_rng(0).permutation(len(test))[start : start + count]
    if len(rows) == 0:
        if start == 0:
            raise DataError("there are no held-out examples here; send images or texts")
        return {"outputs": []}
    if classes := class_names(trainer):
        return predict_examples(trainer, params, test.x[rows]) | {"labels": [classes[at] for at in test.y[rows]]}
    prompts, answers = zip(*map(_prompt_and_continuation, test.x[rows]), strict=True)
    return predict_examples(trainer, params, prompts) | {"inputs": [*map(as_entry, prompts)], "labels": answers}


def _prompt_and_continuation(text: Any) -> tuple[Any, str]:
    """Return what a language model gets of an example, and how the example goes on."""
    if isinstance(text, PromptAnswer):
        return PromptAnswer(text.prompt, ""), text.answer
    if isinstance(text, str):
        cut = text.rfind(" ", 1, len(text) // 2 + 1)  # the last blank in the first half
        if cut == -1:
            cut = (len(text) + 1) // 2
        return text[:cut], text[cut:]
    # A conversation is cut before the assistant's last reply.
    replies = [turn for turn, message in enumerate(text) if turn > 0 and message["role"] == "assistant"]
    if not replies:
        return text, ""
    last = replies[-1]
    return text[:last], text[last]["content"]


def class_names(trainer: SurveyedTrainer) -> list[str]:
    """Return the classes in the order of the model's outputs, as the sites spell them."""
    assert trainer.preparation is not None
    listed = trainer.config.data.parameters.get("classes")
    if not isinstance(listed, list):  # a count of classes spells none
        listed = []
    # The model knows its classes by keys, which lack differences of spelling such as letter case.
    names = {value_key(name): name for name in listed if isinstance(name, str)}
    names.update(trainer.config.class_names or {})
    return [names.get(key, key) for key in trainer.preparation.classes]
