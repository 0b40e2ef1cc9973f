"""The routes of a client for people: the page of the API, a training without a job, and predictions.

``service.loaded`` is the client's job, if it has one. Otherwise the `Lab` trains on synthetic data, and keeps that
model. A request may ask for samples in place of sending inputs.
"""

from typing import Any, Final

from fastapi import APIRouter
from fastapi.openapi.docs import get_swagger_ui_html
from pydantic import ValidationError
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.lab import Lab, SimpleTrainAnswer, SimpleTrainRequest, predict_simple
from fedjob_client._program.pictures import listed_files
from fedjob_client._program.predictions import (
    PredictAnswer,
    PredictRequest,
    as_numbers,
    outputs_answer,
    pixel_rows,
    predict_for_csv,
    predict_for_job,
    predict_for_table,
)
from fedjob_client._program.probe_routes import probe_router
from fedjob_client._program.routes import service_of
from fedjob_client._program.service import Service
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._http.application import (
    OPENAPI_PATH,
    described,
    read_body,
)
from fedjob_protocol._http.server import check_same_origin
from fedjob_protocol.config import Role

MAX_SERVED_TABLE_BYTES: Final = 32 << 20
FORM_MARGIN: Final = 4096
"""Bytes of a form besides its file."""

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

    Images can be sent as a form: ``curl -F file=@seven.png``. For custom trainers, add their size: ``?size=28x28``.
    ``?invert=1`` swaps black and white; for digits, this is automatic if most of an image is light.

    A model of tables takes a file as it is, in the same way. So does a job with the data set ``images`` or ``texts``,
    which needs no size. For a table, ``?id=COLUMN`` returns the cells of that column as ``ids``.

    Other inputs are divided by ``data.parameters.scale`` of the job, as the features of its files are.
    """
    service = service_of(request)
    content_type = request.headers.get("Content-Type", "")
    is_form = content_type.startswith("multipart/form-data")
    body = await read_body(request, _form_limit(service.loaded) if is_form else routes.MAX_JSON_BODY_BYTES)
    files = listed_files(content_type, body) if is_form else []
    loaded = service.loaded
    table = loaded.table if loaded else None
    if is_form and table is not None:
        return await predict_for_table(service, table, request, PredictRequest(), files)
    are_images = "size" in request.query_params
    if is_form and loaded and loaded.context.column_order and not are_images:
        return await predict_for_csv(service, loaded, dict(files))
    size = None
    if is_form:
        rows, size = pixel_rows(service, request, dict(files))
        wanted = PredictRequest(inputs=rows)
    else:
        wanted = _parse(PredictRequest, body)
    _check_fields(wanted, takes_images_or_texts=table is not None and table.has_examples)
    if loaded is None:
        if wanted.inputs is None:
            raise Refusal(ErrorCode.BAD_REQUEST, 'samples require the data of a job; use {"inputs": [...]}')
        lab: Lab = request.app.state.lab
        return outputs_answer(predict_simple(lab.trained(), as_numbers(wanted.inputs)), round_number=None, labels=None)
    if wanted.samples is not None:
        _check_samples(service, request)
    if table is not None:
        return await predict_for_table(service, table, request, wanted, files)
    return await predict_for_job(service, loaded, wanted, size)


def _check_fields(wanted: PredictRequest, *, takes_images_or_texts: bool) -> None:
    may_have_start = takes_images_or_texts and wanted.samples
    if wanted.start and not may_have_start:
        raise Refusal(ErrorCode.BAD_REQUEST, "start: only for samples of images and texts; remove it")
    has_inputs = wanted.inputs is not None
    has_samples = wanted.samples is not None
    if has_inputs == has_samples:
        raise Refusal(ErrorCode.BAD_REQUEST, 'expected {"inputs": [...]} or {"samples": 10}, exactly one of them')


def _check_samples(service: Service, request: Request) -> None:
    """Refuse to show held-out examples at another organisation's site, or without the client's token."""
    if service.is_outside:
        raise Refusal(ErrorCode.FORBIDDEN, "this client does not share its held-out examples; send inputs")
    if not service.settings.accepts(request.headers.get(routes.TOKEN_HEADER)):
        raise Refusal(
            ErrorCode.BAD_TOKEN, f"held-out examples require the client's token in the header {routes.TOKEN_HEADER}"
        )


def _form_limit(loaded: Loaded | None) -> int:
    """Return the most bytes of an uploaded form. Only a model server for tables or CSV files takes large ones."""
    if loaded is None or loaded.config.role is not Role.SERVER:
        return routes.MAX_JSON_BODY_BYTES
    takes_rows = loaded.context.column_order is not None or loaded.table is not None
    if not takes_rows:
        return routes.MAX_JSON_BODY_BYTES
    if loaded.config.model_file:  # `fedjob predict` has started this server on the user's own machine
        return FORM_MARGIN + routes.MAX_TABLE_BYTES
    return FORM_MARGIN + MAX_SERVED_TABLE_BYTES


def _parse(model: type[Any], raw: bytes) -> Any:
    """Parse a JSON body. The content type is ignored, since curl sends that of a form by default."""
    try:
        return model.model_validate_json(raw.strip() or b"{}")
    except ValidationError as problem:
        raise Refusal(
            ErrorCode.BAD_REQUEST, first_error(problem.errors(), model.model_fields).removeprefix("value: ")
        ) from None
