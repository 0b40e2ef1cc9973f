"""The client's HTTP API."""

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Literal, TypeAlias

import numpy as np
from fastapi import APIRouter
from fastapi.openapi.docs import get_swagger_ui_html
from pydantic import BaseModel, ConfigDict, Field, ValidationError
from starlette.background import BackgroundTask
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client.data.parameters import first_error
from fedjob_client.data.pictures import WRITING, listed_files, parse_size, read_pictures, uploaded_files
from fedjob_client.errors import ClientError, DataError, one_line
from fedjob_client.gpu import cuda_available
from fedjob_client.local.model_files import LoadedModel
from fedjob_client.program import _examples
from fedjob_client.program._data_info import data_info
from fedjob_client.program._released_routes import released_router
from fedjob_client.program.backend import Placement, job_placement, lab_placement
from fedjob_client.program.lab import Lab, SimpleTrainAnswer, SimpleTrainRequest, predict_simple
from fedjob_client.program.service import Service
from fedjob_client.tables._example_trainer import ExampleTrainer
from fedjob_client.tables.prediction import predict_held_out, predict_rows, read_rows
from fedjob_client.tables.trainer import TableTrainer, prepare
from fedjob_client.tasks.trainer_thread import Result
from fedjob_client.trainer import Array, Params, Trainer
from fedjob_protocol import routes
from fedjob_protocol._step_api import StepTask, StepView
from fedjob_protocol.client_api import (
    ClientInfo,
    Dismissal,
)
from fedjob_protocol.config import ClientConfig, Role
from fedjob_protocol.errors import ErrorCode, Refusal, quote
from fedjob_protocol.host_api import CountRequest, Counts
from fedjob_protocol.http_application import (
    OPENAPI_PATH,
    ROUND,
    Status,
    answer,
    described,
    parameter,
    read_body,
    read_message,
    round_of,
    wait_seconds,
)
from fedjob_protocol.http_server import check_same_origin
from fedjob_protocol.privacy.party_api import PartyView, RevealTask, RosterTask
from fedjob_protocol.privacy.secure_api import Purpose
from fedjob_protocol.process import EXIT_FATAL, exit_now
from fedjob_protocol.reasons import Reason
from fedjob_protocol.tables.summary import IMAGES
from fedjob_protocol.wire import MAX_MESSAGE, Message

job_router = APIRouter(tags=["job"], routes=[*released_router.routes])

_log = logging.getLogger(__name__)


wait = parameter("wait", "query", "Seconds to wait for the end of the work, at most 60.")


@job_router.post(routes.STEP_PATH, **described(StepView, takes=StepTask, parameters=[wait]))
async def step(request: Request) -> Response:
    """Take a step of an algorithm. Posting it again returns its state, or delivers to a new destination."""
    task = await read_message(request, StepTask)
    return answer(await service_of(request).steps.answer(task, wait_seconds(request)))


@job_router.get(routes.ROUND_PATH, **described(StepView, parameters=[ROUND]))
async def read_task(request: Request) -> Response:
    """Return the state of a round's step."""
    return answer(service_of(request).steps.view(round_of(request)))


@job_router.post(routes.ROSTER_PATH, **described(PartyView, takes=RosterTask))
async def mask(request: Request) -> Response:
    """Check the other parties of a secure sum, and send the masked input."""
    task = await read_message(request, RosterTask)
    return answer(await service_of(request).steps.mask(task))


@job_router.post(routes.REVEAL_PATH, **described(PartyView, takes=RevealTask))
async def reveal(request: Request) -> Response:
    """Store the seal of a secure sum, and return the seed of the self mask."""
    task = await read_message(request, RevealTask)
    return answer(await service_of(request).steps.reveal(task))


@job_router.post(routes.HOST_COUNTS_PATH, **described(Counts, takes=CountRequest, parameters=[wait]))
async def count(request: Request) -> Response:
    """Count the training examples of some clients of a host."""
    service, asked = service_of(request), await read_message(request, CountRequest)
    if service.host is None:
        raise Refusal(ErrorCode.NOT_FOUND, f"this client is no host; {routes.INFO_PATH} has its examples")
    service.steps.check(asked.job_uid, asked.clients)
    return answer(Counts(clients=await service.host.count(service.steps, asked, wait_seconds(request))))


@job_router.get(routes.INFO_PATH, **described(ClientInfo))
async def info(request: Request) -> Response:
    """Describe this client, or the first one of a host: its job, identity and data."""
    service = service_of(request)
    if service.host is not None:
        return answer(service.host.info)
    loaded, index = service.loaded, service.settings.index or 0
    if service.last_info is not None and loaded is not None and loaded.current_trainer is None:
        return answer(service.last_info)
    config = None if loaded is None else loaded.config
    backend, problem = _placement(service)
    service.last_info = ClientInfo(
        job_uid=config.job_uid if config else None,
        role=config.role if config else Role.TRAINER,
        index=config.index if config else index,
        name=config.name if config else f"client-{index}",
        backend=backend,
        identity=service.handshake.job.party.identity.public if service.handshake else None,
        steps=tuple(Purpose),
        # A member keeps it to itself: it describes the site's machine, and may quote an exception.
        device_problem=problem[:MAX_MESSAGE] if problem and not service.is_outside else None,
        **({} if loaded is None else data_info(loaded)),
    )
    return answer(service.last_info)


@job_router.put(routes.JOB_PATH, **described(ClientInfo, takes=ClientConfig))
async def take_job(request: Request) -> Response:
    """Give an external client its job and its index. Repeated requests are idempotent."""
    await service_of(request).take_job(await read_message(request, ClientConfig))
    return await info(request)


@job_router.post(routes.DISMISSAL_PATH, **described(ClientInfo, takes=Dismissal))
async def dismiss(request: Request) -> Response:
    """Notify a client that its job ended or continues without it. A pod or local process exits with code 1."""
    service, notice = service_of(request), await read_message(request, Dismissal)
    if notice.model is not None:
        await service.keep_model(notice.model)
    if notice.reason == Reason.LATE_JOINER:
        _log.warning("dismissed: %s: %s", notice.reason, quote(notice.message))
    else:
        _log.info("the job is finished: %s: %s", quote(notice.reason), quote(notice.message))
        if service.is_outside and service.guard is None:
            _log.info("this client waits for the server's next job; stop it if you do not want it to take part")
    response = await info(request)
    if service.settings.config is not None:
        response.background = BackgroundTask(exit_now, EXIT_FATAL)
    return response


def service_of(request: Request) -> Service:
    """Return the service that handles a request."""
    service: Service = request.app.state.service
    return service


def backend_of(service: Service) -> Literal["cpu", "gpu"]:
    """Return the device that the trainer computes on, or that of simple trainings if there is no job."""
    return _placement(service)[0]


def _placement(service: Service) -> Placement:
    if service.host is not None:
        return service.host.info.backend, service.host.info.device_problem
    if service.loaded is None:
        return lab_placement(service.settings.device)
    return job_placement(service.loaded.config, service.loaded.trainer)


MAX_PREDICTED_SAMPLES: Final = 10_000
MAX_SERVED_TABLE_BYTES: Final = 32 << 20
FORM_MARGIN: Final = 4096
"""Bytes of a form besides its file."""
PREDICT_SECONDS: Final = 60.0
"""Longest time that a prediction waits for a running training."""

Size: TypeAlias = tuple[int, int, int]
"""Height, width and channels of a picture."""

probe_router = APIRouter(tags=["simple"])


class PredictRequest(Message):
    """Body of ``POST /predict``: either ``inputs`` or ``samples``."""

    model_config = ConfigDict(json_schema_extra={"example": {"inputs": [1.0, 2.0]}})

    inputs: Any = None
    """One entry per prediction: a number, or a list of features; for tables, an object with a row's cells; for
    texts, a text, or an object with ``text``, ``prompt`` or ``messages``."""
    samples: int | None = Field(default=None, ge=1, le=MAX_PREDICTED_SAMPLES)
    """Predict this many held-out examples, and return their ``labels``. Requires the client's token, if it has one."""
    start: int = Field(default=0, ge=0, le=MAX_PREDICTED_SAMPLES)
    """For pictures and texts: leave out this many ``samples``, which earlier requests have predicted."""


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
    """For tables, pictures and texts: the labels, in the order of the probabilities."""
    inputs: list[Any] | None = None
    """For ``samples`` of a language model: the parts that it has continued."""
    notes: list[str] | None = None
    """For tables: guesses about the file, and cells that were replaced."""


@probe_router.get(routes.HEALTH_PATH, **described(Status))
def health(request: Request) -> Response:
    """Return status, version and job."""
    # Not a coroutine, so that it runs in a thread: the first call of the GPU's driver takes a moment.
    service = service_of(request)
    job = service.host or service.loaded
    config = job.config if job else None
    return JSONResponse(
        {
            "status": "ok",
            **({"clients": service.host.config.hosts} if service.host else {"cuda_available": cuda_available()}),
            "backend": backend_of(service),
            "index": config.index if config else service.settings.index or 0,
            "job": config.job_name if config else None,
            "version": routes.__version__,
        }
    )


@probe_router.get(routes.READY_PATH, **described(Status))
async def ready(_request: Request) -> Response:
    """Return success: the client serves only after trainer and data are loaded."""
    return JSONResponse({"status": "ready"})


simple_router = APIRouter(tags=["simple"], routes=[*probe_router.routes])


@simple_router.get("/docs", include_in_schema=False)
async def docs(_request: Request) -> Response:
    """Return a page with the whole API."""
    return get_swagger_ui_html(openapi_url=OPENAPI_PATH, title="FederatedJob client")


@simple_router.post("/train", **described(SimpleTrainAnswer, takes=SimpleTrainRequest))
async def simple_train(request: Request) -> Response:
    """Train on synthetic data. Only for clients without a job."""
    service = service_of(request)
    if service.loaded is not None:
        name = service.loaded.config.job_name
        raise Refusal(ErrorCode.NOT_FOUND, f"this client belongs to job {name} and does not accept POST /train")
    check_same_origin(request.headers)
    lab: Lab = request.app.state.lab
    trained = await lab.train(service, _parse(SimpleTrainRequest, await read_body(request)))
    return JSONResponse(trained.model_dump(mode="json", exclude_none=True))


@simple_router.post(routes.PREDICT_PATH, **described(PredictAnswer, takes=PredictRequest))
async def predict(request: Request) -> Response:
    """Predict with the last model of the job, or of the last simple training.

    Pictures can be sent as a form: ``curl -F file=@seven.png``. For custom trainers, add their size: ``?size=28x28``.
    ``?invert=1`` swaps black and white; for digits, this is automatic if most of a picture is light.

    A model of tables takes a file as it is, in the same way. So does a job with the data set ``images`` or ``texts``,
    which needs no size.

    Other inputs are divided by ``data.parameters.scale`` of the job, as the features of its files are.
    """
    service = service_of(request)
    content_type = request.headers.get("Content-Type", "")
    is_form = content_type.startswith("multipart/form-data")
    body = await read_body(request, _form_limit(service.loaded) if is_form else routes.MAX_JSON_BODY_BYTES)
    kind = _examples_kind(service)
    if is_form and kind:
        return await _predict_for_examples(service, request, PredictRequest(), listed_files(content_type, body))
    if is_form and service.loaded and service.loaded.context.column_order and "size" not in request.query_params:
        return await _predict_for_csv(service, service.loaded, uploaded_files(content_type, body))
    if is_form and service.loaded and isinstance(service.loaded.trainer, TableTrainer):
        return await _predict_for_table(service, service.loaded, PredictRequest(), uploaded_files(content_type, body))
    size = None
    if is_form:
        rows, size = _pictures(service, request, uploaded_files(content_type, body))
        wanted = PredictRequest(inputs=rows)
    else:
        wanted = _parse(PredictRequest, body)
    if wanted.start and not (kind and wanted.samples):
        raise Refusal(ErrorCode.BAD_REQUEST, "start: only for samples of pictures and texts; remove it")
    if (wanted.inputs is None) == (wanted.samples is None):
        raise Refusal(ErrorCode.BAD_REQUEST, 'expected {"inputs": [...]} or {"samples": 10}, exactly one of them')
    if service.loaded is None:
        if wanted.inputs is None:
            raise Refusal(ErrorCode.BAD_REQUEST, 'samples require the data of a job; use {"inputs": [...]}')
        lab: Lab = request.app.state.lab
        return _outputs(predict_simple(lab.trained(), _numbers(wanted.inputs)), round_number=None, labels=None)
    if wanted.samples is not None:
        _check_samples(service, request)
    if kind:
        return await _predict_for_examples(service, request, wanted, ())
    if isinstance(service.loaded.trainer, TableTrainer):
        return await _predict_for_table(service, service.loaded, wanted, {})
    return await _predict_for_job(service, service.loaded, wanted, size)


def _check_samples(service: Service, request: Request) -> None:
    if service.is_outside:
        raise Refusal(ErrorCode.FORBIDDEN, "this client does not share its held-out examples; send inputs")
    if not service.settings.accepts(request.headers.get(routes.TOKEN_HEADER)):
        raise Refusal(
            ErrorCode.BAD_TOKEN, f"held-out examples require the client's token in the header {routes.TOKEN_HEADER}"
        )


def _pictures(service: Service, request: Request, files: Mapping[str, bytes]) -> tuple[list[Any], Size]:
    """Convert pictures to the inputs of the job's model, and return them with their size."""
    data = None if service.loaded is None else service.loaded.config.data.name
    writing = WRITING.get(data or "")
    is_inverted = None if writing else False
    if (given := request.query_params.get("invert")) is not None:
        is_inverted = given in {"1", "true"}
    try:
        size = parse_size(request.query_params.get("size"), data)
        return read_pictures(files, size, is_inverted=is_inverted, writing=writing), size
    except ValueError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, str(error)) from error


def _scale(loaded: Loaded) -> float:
    """Return the number by which the job divides the features of its files."""
    scale = loaded.config.data.parameters.get("scale")
    return scale if isinstance(scale, int | float) and scale > 0 else 1.0


async def _predict_for_job(service: Service, loaded: Loaded, wanted: PredictRequest, size: Size | None) -> Response:
    model = _last_model(service)
    if not callable(getattr(loaded.trainer, "predict", None)):
        raise Refusal(ErrorCode.NOT_FOUND, f"trainer {type(loaded.trainer).__name__} has no method predict")
    inputs = None if wanted.inputs is None else _numbers(wanted.inputs) / (1.0 if size else _scale(loaded))
    notes: list[str] = []

    def work() -> tuple[Array, Any]:
        if inputs is not None and size is not None:
            return _predict_pixels(loaded.trainer, model.params, inputs, size, notes), None
        if inputs is not None:
            return np.asarray(loaded.trainer.predict(model.params, inputs)), None
        try:
            test = loaded.held_out()
        except ClientError as error:
            message = (
                f"there are no held-out examples here ({error}); send inputs, with `fedjob predict` as --inputs FILE"
            )
            raise Refusal(ErrorCode.BAD_REQUEST, message) from error
        rows = slice(0, wanted.samples)
        return np.asarray(loaded.trainer.predict(model.params, test.x[rows])), test.y[rows].tolist()

    outputs, labels = await _in_worker(service, work)
    return _outputs(outputs, round_number=model.round, labels=labels, notes=notes or None)


def _predict_pixels(trainer: Trainer, params: Params, rows: Array, size: Size, notes: list[str]) -> Array:
    """Give pictures as flat rows, as the built-in data sets do; to a PyTorch module that refuses them, as planes."""
    try:
        return np.asarray(trainer.predict(params, rows))
    except Exception as error:
        if not hasattr(trainer, "module_in_evaluation"):
            raise
        refusal = one_line(error)
    planes = np.ascontiguousarray(rows.reshape(-1, *size).transpose(0, 3, 1, 2))
    try:
        outputs = np.asarray(trainer.predict(params, planes))
    except Exception as error:
        raise DataError(
            f"the model takes the pictures neither as an array of shape {planes.shape} ({one_line(error)}) nor as "
            f"flat rows ({refusal}); check height, width and channels of the size, as in 224x224x3"
        ) from error
    notes.append(
        "the module got pixels from 0 to 1, as channels, height and width; if its loader normalises them, do the same "
        "in the trainer's method outputs"
    )
    return outputs


def _examples_kind(service: Service) -> str | None:
    model = service.transfer.model
    if service.loaded is None or not isinstance(service.loaded.trainer, ExampleTrainer):
        return None
    return model.preparation.design.data_set if model and model.preparation else service.loaded.config.data.name


async def _predict_for_examples(
    service: Service, request: Request, wanted: PredictRequest, files: Sequence[tuple[str, bytes]]
) -> Response:
    assert service.loaded is not None
    model, trainer, parameters = _last_model(service), service.loaded.trainer, service.loaded.config.data.parameters
    has_pictures = _examples_kind(service) == IMAGES
    if request.query_params.keys() & {"size", "invert"}:
        raise Refusal(ErrorCode.BAD_REQUEST, "this model prepares its inputs as in training; omit size and invert")

    def work() -> dict[str, Any]:
        prepare(trainer, model.preparation)
        assert isinstance(trainer, TableTrainer)
        if wanted.samples is not None:
            return _examples.predict_samples(trainer, model.params, wanted.start, wanted.samples)
        if has_pictures:
            return _examples.predict_examples(trainer, model.params, _examples.pictures_of(files, parameters))
        texts = [text for name, content in files for text in _examples.texts_in(name, content, parameters)]
        return _examples.predict_examples(trainer, model.params, texts or _examples.texts_of(wanted.inputs, parameters))

    late = "this client is training, or the inputs are too many; try again later, or send fewer at a time"
    return JSONResponse({**await _in_worker(service, work, late), "round": model.round})


async def _predict_for_table(
    service: Service, loaded: Loaded, wanted: PredictRequest, files: Mapping[str, bytes]
) -> Response:
    model, trainer = _last_model(service), loaded.trainer

    def work() -> dict[str, Any]:
        prepare(trainer, model.preparation)
        assert isinstance(trainer, TableTrainer)
        assert model.preparation is not None
        if wanted.samples is not None:
            return predict_held_out(trainer, model.params, wanted.samples)
        rows = read_rows(wanted.inputs, files, loaded.config.data.parameters, model.preparation)
        return predict_rows(trainer, model.params, rows)

    return JSONResponse({**await _in_worker(service, work), "round": model.round})


async def _predict_for_csv(service: Service, loaded: Loaded, files: Mapping[str, bytes]) -> Response:
    from fedjob_client.data.csv_inputs import read_form  # noqa: PLC0415 - pyarrow, only after a fork

    model, config, order = _last_model(service), loaded.config, loaded.context.column_order
    assert order is not None

    def work() -> tuple[Array, list[str]]:
        x, notes = read_form(files, config.columns or order.model, is_built_in=config.trainer is None)
        return np.asarray(loaded.trainer.predict(model.params, x / _scale(loaded))), notes

    outputs, notes = await _in_worker(service, work)
    return _outputs(outputs, round_number=model.round, labels=None, notes=notes)


def _form_limit(loaded: Loaded | None) -> int:
    """Return the largest form. A model server takes large tables, most of all the one of ``fedjob predict``."""
    if loaded is None or loaded.config.role is not Role.SERVER:
        return routes.MAX_JSON_BODY_BYTES
    if loaded.context.column_order is None and not isinstance(loaded.trainer, TableTrainer):
        return routes.MAX_JSON_BODY_BYTES
    return FORM_MARGIN + (routes.MAX_TABLE_BYTES if loaded.config.model_file else MAX_SERVED_TABLE_BYTES)


def _last_model(service: Service) -> LoadedModel:
    model = service.transfer.model
    if model is None:
        raise Refusal(ErrorCode.UNAVAILABLE, "this client has no model yet; try again after the first round")
    return model


async def _in_worker(
    service: Service, work: Callable[[], Result], late: str = "this client is training; try again later"
) -> Result:
    try:
        async with asyncio.timeout(PREDICT_SECONDS):
            return await service.worker.run(work)
    except TimeoutError:
        raise Refusal(ErrorCode.UNAVAILABLE, late) from None
    except Refusal:
        raise
    except ClientError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, str(error)) from error
    except Exception as error:
        raise Refusal(ErrorCode.BAD_REQUEST, f"the model cannot predict these inputs: {one_line(error)}") from error


def _outputs(
    outputs: Array, *, round_number: int | None, labels: list[Any] | None, notes: list[str] | None = None
) -> Response:
    """Return outputs. A matrix whose rows are distributions becomes classes with probabilities."""
    if outputs.dtype.kind not in "biuf" or not np.isfinite(outputs).all():
        raise Refusal(ErrorCode.BAD_REQUEST, "the model's outputs for these inputs are not finite numbers")
    found: dict[str, Any] = {"outputs": outputs.tolist(), "round": round_number}
    is_matrix = outputs.ndim == 2 and outputs.shape[1] > 1 and outputs.dtype.kind == "f"
    if is_matrix and (outputs >= 0).all() and np.allclose(outputs.sum(axis=1), 1, atol=1e-3):
        found |= {"outputs": outputs.argmax(axis=1).tolist(), "probabilities": outputs.tolist()}
    if labels is not None:
        found["labels"] = labels
    if notes is not None:
        found["notes"] = notes
    return JSONResponse(found)


def _parse(model: type[Any], raw: bytes) -> Any:
    """Parse a JSON body. The content type is ignored, since curl sends that of a form by default."""
    try:
        return model.model_validate_json(raw.strip() or b"{}")
    except ValidationError as problem:
        raise Refusal(
            ErrorCode.BAD_REQUEST, first_error(problem.errors(), model.model_fields).removeprefix("value: ")
        ) from None


def _numbers(inputs: Any) -> Array:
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
