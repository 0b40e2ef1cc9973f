"""Answer ``POST /predict`` of a client or a model server, with the last model that it has received.

The route calls one ``predict_for_…`` function, by the job's kind of data: arrays of numbers, a table, images or texts,
or a CSV file of numbers. A request has either new inputs, or asks for samples. The trainer predicts in its own thread,
so a request waits for a running training.
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any, Final, TypeAlias

import numpy as np
from pydantic import BaseModel, ConfigDict, Field
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.pictures import WRITING, parse_size, read_pictures
from fedjob_client._program.service import Service
from fedjob_client._reproducibility.keras_names import numbered_anew
from fedjob_client._tasks.trainer_thread import Result
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.surveyed import PredictionInputs, SurveyedTrainer
from fedjob_client._training.wrappers import prepare
from fedjob_client.errors import ClientError, DataError, one_line
from fedjob_client.trainer import Array, Params, Trainer
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.halves import widened
from fedjob_protocol.wire import Message

MAX_PREDICTED_SAMPLES: Final = 10_000
PREDICT_SECONDS: Final = 60.0
"""Longest time that a prediction waits for a running training."""

Size: TypeAlias = tuple[int, int, int]
"""Height, width and channels of an image."""


class PredictRequest(Message):
    """Body of ``POST /predict``: either ``inputs`` or ``samples``."""

    model_config = ConfigDict(json_schema_extra={"example": {"inputs": [1.0, 2.0]}})

    inputs: Any = None
    """One entry per prediction: a number, or a list of features; for tables, an object with a row's cells; for
    texts, a text, or an object with ``text``, ``prompt`` or ``messages``."""
    samples: int | None = Field(default=None, ge=1, le=MAX_PREDICTED_SAMPLES)
    """Predict this many held-out examples, and return their ``labels``. Requires the client's token, if it has one."""
    start: int = Field(default=0, ge=0, le=MAX_PREDICTED_SAMPLES)
    """For images and texts: leave out this many ``samples``, which earlier requests have predicted."""


class PredictAnswer(BaseModel):
    """Answer of ``POST /predict``."""

    outputs: list[Any]
    """Values, classes, or the continuations of a language model."""
    round: int | None
    """The round that committed the model; ``null`` if unknown, and without a job."""
    probabilities: list[list[float]] | None = None
    """Probabilities of each class; classification only."""
    labels: list[Any] | None = None
    """True outputs of ``samples``."""
    classes: list[Any] | None = None
    """For tables, images and texts: the labels, in the order of the probabilities."""
    inputs: list[Any] | None = None
    """For ``samples`` of a language model: the parts that it has continued."""
    notes: list[str] | None = None
    """For tables: guesses about the file, and cells that were replaced."""
    ids: list[str] | None = None
    """For tables: the cells of the column that ``?id=`` names."""


def pixel_rows(service: Service, request: Request, files: Mapping[str, bytes]) -> tuple[list[Any], Size]:
    """Convert images to the inputs of the job's model, and return them with their size."""
    data_name = None if service.loaded is None else service.loaded.config.data.name
    writing = WRITING.get(data_name or "")  # set for data sets of handwriting, such as MNIST
    is_inverted = None if writing else False  # None: by whether most of the image is light
    if (invert := request.query_params.get("invert")) is not None:
        is_inverted = invert in {"1", "true"}
    try:
        size = parse_size(request.query_params.get("size"), data_name)
        return read_pictures(files, size, is_inverted=is_inverted, writing=writing), size
    except ValueError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, str(error)) from error


def _scale(loaded: Loaded) -> float:
    """Return the number by which the job divides the features of its files."""
    scale = loaded.config.data.parameters.get("scale")
    return scale if isinstance(scale, int | float) and scale > 0 else 1.0


async def predict_for_job(service: Service, loaded: Loaded, wanted: PredictRequest, size: Size | None) -> Response:
    """Predict for arrays of numbers; with a ``size``, they are the pixels of images."""
    model = _last_model(service)
    if not callable(getattr(loaded.trainer, "predict", None)):
        raise Refusal(ErrorCode.NOT_FOUND, f"trainer {type(loaded.trainer).__name__} has no method predict")
    inputs = None
    if wanted.inputs is not None:
        divisor = 1.0 if size else _scale(loaded)  # pixels are already from 0 to 1
        inputs = as_numbers(wanted.inputs) / divisor
    notes: list[str] = []

    def work() -> tuple[Array, Any]:
        """Return the outputs, and for samples their true labels."""
        if inputs is not None and size is not None:
            return _predict_pixels(loaded.trainer, dict(model.params), inputs, size, notes), None
        if inputs is not None:
            return np.asarray(loaded.trainer.predict(dict(model.params), inputs)), None
        try:
            test = loaded.held_out()
        except ClientError as error:
            message = (
                f"there are no held-out examples here ({error}); send inputs, with `fedjob predict` as --inputs FILE"
            )
            raise Refusal(ErrorCode.BAD_REQUEST, message) from error
        rows = slice(0, wanted.samples)
        return np.asarray(loaded.trainer.predict(dict(model.params), test.x[rows])), test.y[rows].tolist()

    outputs, labels = await _in_worker(service, work)
    return outputs_answer(outputs, round_number=model.round, labels=labels, notes=notes or None)


def _predict_pixels(trainer: Trainer, params: Params, rows: Array, size: Size, notes: list[str]) -> Array:
    """Predict for images as flat rows, as the built-in data sets have them.

    If a PyTorch module refuses those, it gets planes ``(n, channels, height, width)``, and ``notes`` say so.
    """
    try:
        return np.asarray(trainer.predict(params, rows))
    except Exception as error:
        is_torch_trainer = hasattr(trainer, "module_in_evaluation")
        if not is_torch_trainer:
            raise
        refusal = one_line(error)
    planes = np.ascontiguousarray(rows.reshape(-1, *size).transpose(0, 3, 1, 2))
    try:
        outputs = np.asarray(trainer.predict(params, planes))
    except Exception as error:
        raise DataError(
            f"the model takes the images neither as an array of shape {planes.shape} ({one_line(error)}) nor as "
            f"flat rows ({refusal}); check height, width and channels of the size, as in 224x224x3"
        ) from error
    notes.append(
        "the module got pixels from 0 to 1, as channels, height and width; if its loader normalises them, do the same "
        "in the trainer's method outputs"
    )
    return outputs


async def predict_for_table(
    service: Service,
    table: SurveyedTrainer,
    request: Request,
    wanted: PredictRequest,
    files: Sequence[tuple[str, bytes]],
) -> Response:
    """Predict for the rows of a table, or for images or texts."""
    model = _last_model(service)
    query = request.query_params
    if table.has_examples and query.keys() & {"size", "invert"}:
        raise Refusal(ErrorCode.BAD_REQUEST, "this model prepares its inputs as in training; omit size and invert")
    asked = PredictionInputs(**dict(wanted), files=files, id_column=query.get("id"))

    def work() -> dict[str, Any]:
        prepare(table, model.preparation)
        return table.predicted(dict(model.params), asked)

    return JSONResponse({**await _in_worker(service, work), "round": model.round})


async def predict_for_csv(service: Service, loaded: Loaded, files: Mapping[str, bytes]) -> Response:
    """Predict for CSV files of numbers, whose columns are put into the order of the model."""
    model = _last_model(service)
    order = loaded.context.column_order
    assert order is not None

    def work() -> tuple[Array, list[str]]:
        x, notes = order.read_inputs(files, loaded.config)
        return np.asarray(loaded.trainer.predict(dict(model.params), x / _scale(loaded))), notes

    outputs, notes = await _in_worker(service, work)
    return outputs_answer(outputs, round_number=model.round, labels=None, notes=notes)


def _last_model(service: Service) -> LoadedModel:
    model = service.transfer.model
    if model is None:
        raise Refusal(ErrorCode.UNAVAILABLE, "this client has no model yet; try again after the first round")
    if model.halves:  # the trainer's predict may be the user's
        return replace(model, params={name: widened(array) for name, array in model.params.items()}, halves={})
    return model


async def _in_worker(service: Service, work: Callable[[], Result]) -> Result:
    """Run a prediction in the trainer's thread, and turn its errors into a `Refusal`."""
    isolated_work = numbered_anew()(work)  # it must not change how Keras names the layers of a training
    try:
        async with asyncio.timeout(PREDICT_SECONDS):
            return await service.worker.run(isolated_work)
    except TimeoutError:
        message = "this client is training, or the inputs are too many; try again later, or send fewer at a time"
        raise Refusal(ErrorCode.UNAVAILABLE, message) from None
    except Refusal:
        raise
    except ClientError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, str(error)) from error
    except Exception as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"the model cannot predict these inputs: {one_line(error)}") from error


def outputs_answer(
    outputs: Array, *, round_number: int | None, labels: list[Any] | None, notes: list[str] | None = None
) -> Response:
    """Return outputs. A matrix whose rows are distributions becomes classes with probabilities."""
    are_numbers = outputs.dtype.kind in "biuf"
    if not are_numbers or not np.isfinite(outputs).all():
        raise Refusal(ErrorCode.BAD_REQUEST, "the model's outputs for these inputs are not finite numbers")
    body: dict[str, Any] = {"outputs": outputs.tolist(), "round": round_number}
    is_matrix = outputs.ndim == 2 and outputs.shape[1] > 1 and outputs.dtype.kind == "f"
    if is_matrix and (outputs >= 0).all() and np.allclose(outputs.sum(axis=1), 1, atol=1e-3):
        body |= {"outputs": outputs.argmax(axis=1).tolist(), "probabilities": outputs.tolist()}
    if labels is not None:
        body["labels"] = labels
    if notes is not None:
        body["notes"] = notes
    return JSONResponse(body)


def as_numbers(inputs: Any) -> Array:
    """Convert a list of numbers, or of lists of numbers, to an array."""
    if not isinstance(inputs, list) or not inputs:
        raise Refusal(ErrorCode.BAD_REQUEST, "inputs: expected a list with at least one entry")
    try:
        array = np.asarray(inputs, dtype=np.float64)
    except (TypeError, ValueError, OverflowError):
        raise Refusal(
            ErrorCode.BAD_REQUEST, "inputs: expected numbers, or lists of numbers of the same length"
        ) from None
    if not np.isfinite(array).all():
        raise Refusal(ErrorCode.BAD_REQUEST, "inputs: all numbers have to be finite")
    return array
