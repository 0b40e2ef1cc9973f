"""The ``/v1`` API: parse a request, call the service, answer.

The operator opens and watches rounds here, and posts their evaluations. Clients download models and upload updates.
Credentials are checked before a route runs. `described` and `parameter` only add to the OpenAPI document.

Under secure aggregation, each party reports that it is ready, uploads a masked input, and reveals the seed of its self
mask. With several aggregators, the operator appoints one as leader for a term, and the standbys copy it.
"""

import asyncio
import json
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from fastapi import APIRouter
from pydantic import ValidationError
from starlette.datastructures import Headers
from starlette.requests import Request
from starlette.responses import Response

from fedjob_aggregator._aggregation.next_model import tensors_in
from fedjob_aggregator._http.models import file_response, model_headers, model_response
from fedjob_aggregator._http.ranged_upload import body_of, serve_upload
from fedjob_aggregator._service.leadership import Service
from fedjob_aggregator._storage.steps import step_file
from fedjob_aggregator._uploads.reception import RequestBody, UploadHeaders
from fedjob_protocol._codes import routes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._http.application import (
    MAX_ROUND,
    ROUND,
    UPLOAD_BODY,
    Status,
    answer,
    describe,
    described,
    parameter,
    read_message,
    round_of,
    wait_seconds,
    whole_number,
)
from fedjob_protocol._messages.partial_sums import MAX_ENTRY_BYTES, SUM_MEDIA_TYPE, SumReceipt
from fedjob_protocol._messages.party_api import ReadyReport
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol._privacy.credentials import named_range
from fedjob_protocol._privacy.secure_api import MASKED_MEDIA_TYPE, Seeds
from fedjob_protocol._steps.checkpoint import SHARED_KEY
from fedjob_protocol.aggregator_api import (
    CHECKPOINT_FOLDER,
    MAX_EVALUATION_BYTES,
    STATE_KEY,
    AggregatorState,
    EvaluationReport,
    FailureReport,
    Holdings,
    InitialModel,
    Leadership,
    LoggedFailures,
    Progress,
    RoundLog,
    RoundSpec,
    RoundView,
    checkpoint_name,
    state_name,
)
from fedjob_protocol.wire import Answer

MAX_READY_BYTES: Final = 8 << 20
MAX_CLIENT: Final = 1_000_000
DEFAULT_PAGE: Final = 100
LARGEST_PAGE: Final = 1000

CLIENT: Final = parameter("client", "path", "Index of the client.")
UPLOAD_HEADERS: Final = [
    parameter(str(field.alias), "header", field.description, required=name != "training", kind="string")
    for name, field in UploadHeaders.model_fields.items()
    if field.description
]
_RANGE_HEADERS: Final = [
    *UPLOAD_HEADERS,
    parameter(routes.LENGTH_HEADER, "header", "Length of an upload in ranges; 202 tells which bytes have arrived."),
    parameter(routes.OFFSET_HEADER, "header", "Place of the body in it. A request without one opens or completes it."),
]

SUM_BODY: Final[Mapping[str, Any]] = {
    "required": True,
    "content": {SUM_MEDIA_TYPE: {"schema": {"type": "string", "format": "binary"}}},
}


class Accepted(Answer):
    """Answer of ``PUT /v1/rounds/{r}/updates/{client}``: the update is in the sums, once, however often it was sent."""

    round: int
    client: int
    digest: str
    examples: int


# Uploads


def parse_headers(headers: Headers) -> UploadHeaders:
    """Parse the headers of an upload.

    Raises:
        Refusal: ``bad-request``.
    """
    if len(headers.get(routes.TRAINING_HEADER, "")) > routes.MAX_REPORT_BYTES:
        raise Refusal(ErrorCode.BAD_REQUEST, f"{routes.TRAINING_HEADER} has more than {routes.MAX_REPORT_BYTES} bytes")
    try:
        return UploadHeaders.model_validate(dict(reversed(headers.items())))  # a repeated header keeps its first value
    except ValidationError as error:
        raise Refusal(ErrorCode.BAD_REQUEST, describe(error)) from None


async def _take_update(
    service: Service, number: int, client: int, headers: UploadHeaders, body: RequestBody
) -> Response:
    update = await service.upload(number, client, headers, body)
    return answer(Accepted(round=number, client=client, digest=update.digest, examples=update.examples))


async def _take_masked(
    service: Service, number: int, party: int, headers: UploadHeaders, body: RequestBody
) -> Response:
    await service.upload_masked(number, party, headers, body)
    return answer(Status(status="added"))


# Routes


def v1_routes(service: Service) -> APIRouter:
    """Return the routes of ``/v1``."""
    router = APIRouter(tags=["v1"])
    _add_client_routes(router, service)
    _add_secure_routes(router, service)
    _add_model_routes(router, service)
    _add_reading_routes(router, service)
    _add_operator_routes(router, service)
    _add_replication_routes(router, service)
    return router


def client_of(request: Request) -> int:
    """Return the client in the path of a request, which has the parameter `CLIENT`."""
    return whole_number(request.path_params["client"], "the client", MAX_CLIENT)


def _add_operator_routes(router: APIRouter, service: Service) -> None:
    @router.put(routes.ROUND_PATH, **described(RoundView, takes=RoundSpec, parameters=[ROUND]))
    async def open_round(request: Request) -> Response:
        """Open a round. The same request again changes nothing; for a committed round it returns the record."""
        spec = await read_message(request, RoundSpec)
        return answer(await service.open_round(round_of(request), spec))

    @router.put(routes.EVALUATION_PATH, **described(RoundView, takes=EvaluationReport, parameters=[ROUND]))
    async def evaluate(request: Request) -> Response:
        """Close the record of the committed round with its evaluation."""
        evaluation = await read_message(request, EvaluationReport, limit=MAX_EVALUATION_BYTES)
        return answer(await service.evaluate(round_of(request), evaluation))


def _add_client_routes(router: APIRouter, service: Service) -> None:
    @router.put(
        routes.UPDATE_PATH, **described(Accepted, body=UPLOAD_BODY, parameters=[ROUND, CLIENT, *_RANGE_HEADERS])
    )
    async def upload(request: Request) -> Response:
        """Upload a delta in float32, or in round 0 the initial model. The same bytes again change nothing."""
        take = partial(_take_update, service, round_of(request), client_of(request))
        return await serve_upload(request, parse_headers(request.headers), take)

    hosted = parameter("clients", "path", "First and last client of the host, such as `250-499`.", kind="string")

    @router.put(routes.SUM_PATH, **described(SumReceipt, body=SUM_BODY, parameters=[ROUND, hosted, *UPLOAD_HEADERS]))
    async def upload_sum(request: Request) -> Response:
        """Upload the exact sum of the updates of several clients. It counts whole or not at all."""
        clients = named_range(request.path_params["clients"])
        if clients is None:
            raise Refusal(ErrorCode.BAD_REQUEST, "the clients must be a range such as 250-499")
        headers = parse_headers(request.headers)
        return answer(await service.upload_sum(round_of(request), clients, headers, body_of(request)))

    @router.put(routes.FAILURE_PATH, **described(RoundView, takes=FailureReport, parameters=[ROUND, CLIENT]))
    async def report_failure(request: Request) -> Response:
        """Report that a participant will not upload in this attempt."""
        report = await read_message(request, FailureReport)
        if report.reason not in {reason.value for reason in Reason}:
            raise Refusal(ErrorCode.BAD_REQUEST, f"reason: {report.reason[:80]!r} is not known")
        round_number = round_of(request)
        service.report_failure(round_number, client_of(request), report)
        return answer(service.view(round_number))


def _add_secure_routes(router: APIRouter, service: Service) -> None:
    party = parameter("client", "path", "Index of the party: of the client, or of a host's first one.")
    body = {"required": True, "content": {MASKED_MEDIA_TYPE: SUM_BODY["content"][SUM_MEDIA_TYPE]}}

    @router.put(routes.PARTY_READY_PATH, **described(Status, takes=ReadyReport, parameters=[ROUND, party]))
    async def report_ready(request: Request) -> Response:
        """Report that a party has its input for a secure sum. The same request again changes nothing."""
        opened = service.state.current
        num_reports = len(opened.participants) if opened else 0  # a host sends one for each of its clients
        report = await read_message(request, ReadyReport, limit=MAX_READY_BYTES + num_reports * MAX_ENTRY_BYTES)
        if report.ready.party != client_of(request):
            raise Refusal(ErrorCode.FORBIDDEN, f"the report is that of party {report.ready.party}")
        await service.check_states(round_of(request), report)
        service.report_ready(round_of(request), report)
        return answer(Status(status="ready"))

    @router.put(routes.MASKED_PATH, **described(Status, body=body, parameters=[ROUND, party, *_RANGE_HEADERS]))
    async def upload_masked(request: Request) -> Response:
        """Upload a party's masked input. The same bytes again change nothing."""
        take = partial(_take_masked, service, round_of(request), client_of(request))
        return await serve_upload(request, parse_headers(request.headers), take)

    @router.put(routes.SEEDS_PATH, **described(RoundView, takes=Seeds, parameters=[ROUND]))
    async def unmask(request: Request) -> Response:
        """Remove the self masks of a secure sum, and commit it."""
        return answer(await service.unmask(round_of(request), await read_message(request, Seeds)))


def _add_model_routes(router: APIRouter, service: Service) -> None:
    which = parameter(
        "which",
        "path",
        "`latest`, `best` or the number of a round whose model is kept; in round 0 also `initial`.",
        kind="string",
    )

    halves = parameter(
        routes.HALVES_HEADER,
        "header",
        "With the value that the response has in this header, tensors that clients train in 16 bits come in that type.",
        kind="string",
    )

    @router.get(routes.MODEL_PATH, **described(None, parameters=[which, halves]))
    async def read_model(request: Request) -> Response:
        """Return a committed model as safetensors. Supports `Range`, `If-Range` and `If-None-Match`."""
        name = request.path_params["which"]
        opened = service.state.current
        if name == routes.INITIAL and opened is not None and opened.spec.initial_model is not None:
            return await _initial_model(opened.spec.initial_model, opened.spec.max_model_bytes, request)
        if (info := service.find(name)) is not None:
            with suppress(FileNotFoundError):  # pruned in the meantime
                return await model_response(service, info, request)
        if damage := service.store.damage:
            raise Refusal(ErrorCode.NOT_FOUND, f"{damage.problem}; the model of round {damage.intact_round} is intact")
        kept = "only the two newest models, the best one and those of aggregator.storage.keepEveryRounds are kept"
        raise Refusal(ErrorCode.NOT_FOUND, f"there is no model {name[:80]!r}: {kept}")

    @router.get(routes.MODEL_STATE_PATH, **described(None, parameters=[which]))
    async def read_model_state(request: Request) -> Response:
        """Return the arrays that an algorithm has committed with a model, if it runs at the sites."""
        return _shared_state(service, request)

    @router.get(routes.MODEL_STEP_PATH, **described(None, parameters=[which]))
    async def read_model_step(request: Request) -> Response:
        """Return the rounded step that has led to the model of a recent round."""
        number = whole_number(request.path_params["which"], "the round", MAX_ROUND)
        if number <= service.state.committed:
            with suppress(FileNotFoundError):
                return file_response(step_file(service.store.folder, number).open("rb"), request, {})
        raise Refusal(ErrorCode.NOT_FOUND, f"the step of round {number} is not kept; download the model")

    @router.get(routes.MODEL_HALVES_PATH, **described(None, parameters=[which]))
    async def read_model_halves(_request: Request) -> Response:
        """Return the type of each tensor that travels in 16 bits, by its name."""
        return Response(json.dumps(service.downloads.halves), media_type="application/json")


def _add_reading_routes(router: APIRouter, service: Service) -> None:
    wait = parameter("wait", "query", "Seconds to wait while the round is open or being committed, at most 60.")
    settled = parameter(
        "settled", "query", "Wait only while exactly this number of participants has reported or failed."
    )

    phase = parameter("phase", "query", "`Masking` or `Unmasking`: wait in this state, too.", kind="string")

    @router.get(routes.ROUND_PATH, **described(RoundView, parameters=[ROUND, wait, settled, phase]))
    async def read_round(request: Request) -> Response:
        """Return the state of a round."""
        settled_text = request.query_params.get("settled")
        settled_count = None if settled_text is None else whole_number(settled_text, "settled", MAX_CLIENT)
        seen_phase = request.query_params.get("phase")
        return answer(await service.wait(round_of(request), wait_seconds(request), settled_count, seen_phase))

    since = parameter("since", "query", "First round; default 0.")
    limit = parameter("limit", "query", f"Number of records; default {DEFAULT_PAGE}, at most {LARGEST_PAGE}.")

    @router.get(routes.ROUNDS_PATH, **described(RoundLog, parameters=[since, limit]))
    async def read_rounds(request: Request) -> Response:
        """Return the round log, oldest first."""
        query = request.query_params
        first = whole_number(query.get("since", "0"), "since", MAX_ROUND)
        most = whole_number(query.get("limit", str(DEFAULT_PAGE)), "limit", LARGEST_PAGE)
        lines, more = service.records(first, most)
        # The log's lines are already JSON, so they are joined without being parsed.
        body = b'{"rounds":[%b],"more":%b}' % (b",".join(lines), b"true" if more else b"false")
        return Response(body, media_type="application/json")

    @router.get(routes.FAILURES_PATH, **described(LoggedFailures))
    async def read_failures(_request: Request) -> Response:
        """Return the last failures of clients with their tracebacks, oldest first."""
        return Response(b'{"failures":[%b]}' % b",".join(service.store.failures.lines()), media_type="application/json")

    @router.get(routes.STATE_PATH, **described(AggregatorState))
    async def read_state(_request: Request) -> Response:
        """Return the state of this aggregator."""
        return answer(service.overview())


def _shared_state(service: Service, request: Request) -> Response:
    name = request.path_params["which"]
    store = service.store
    if (info := service.find(name)) is not None:
        with suppress(FileNotFoundError):  # pruned in the meantime
            _, metadata = tensors_in(store, checkpoint_name(info.round), info.bytes)
            is_for_sites = SHARED_KEY in metadata
            if is_for_sites:
                headers = model_headers(digest=metadata[STATE_KEY], round_number=info.round)
                return file_response(store.open(state_name(info.round)), request, headers)
    raise Refusal(ErrorCode.NOT_FOUND, f"there is no model {name[:80]!r} with a state for the sites")


def _initial_file(file: Path, max_bytes: int, request: Request) -> Response:
    if (size := file.stat().st_size) > max_bytes:
        raise Refusal(ErrorCode.TOO_LARGE, f"{file} has {size} bytes, the limit is {max_bytes}; raise model.maxBytes")
    headers = model_headers(sha256_of(file), round_number=0)
    return file_response(file.open("rb"), request, headers)


async def _initial_model(model: InitialModel, max_bytes: int, request: Request) -> Response:
    """Return the model that a member starts the job with, from a file or another job's aggregator."""
    if model.location.startswith(("http://", "https://")):
        from fedjob_aggregator._http.proxy import Forwarded  # noqa: PLC0415 - aiohttp takes a while to import

        headers = {} if model.token is None else {routes.TOKEN_HEADER: model.token}
        headers |= {name: request.headers[name] for name in ("Range", "If-Range") if name in request.headers}
        return Forwarded("GET", model.location, headers, authority=model.authority, name="the server of initFrom")
    try:
        return await asyncio.to_thread(_initial_file, Path(model.location), max_bytes, request)
    except OSError as error:
        raise Refusal(ErrorCode.NOT_FOUND, f"{model.location}: {error.strerror or error}") from error


def _add_replication_routes(router: APIRouter, service: Service) -> None:
    @router.put(routes.LEADERSHIP_PATH, **described(AggregatorState, takes=Leadership))
    async def appoint(request: Request) -> Response:
        """Appoint the leader of a term. The same request again changes nothing."""
        leadership = await read_message(request, Leadership)
        return answer(await service.appoint(leadership))

    name = parameter("name", "path", "Name of the standby.", kind="string")
    wait = parameter("wait", "query", "Seconds to wait while the leader has nothing new, at most 60.")

    @router.put(routes.STANDBY_PATH, **described(Holdings, takes=Progress, parameters=[name, wait]))
    async def report_standby(request: Request) -> Response:
        """Report the progress of a standby, and return that of the leader."""
        progress = await read_message(request, Progress)
        return answer(await service.report_standby(request.path_params["name"], progress, wait_seconds(request)))

    file = parameter("file", "path", "Name of the file of a checkpoint or of a strategy's state.", kind="string")

    @router.get(routes.COPY_PATH, **described(None, parameters=[file]))
    async def copy(request: Request) -> Response:
        """Return a file of a checkpoint or of a strategy's state, acknowledged or not."""
        name = request.path_params["file"]
        try:
            return file_response(service.store.open(f"{CHECKPOINT_FOLDER}/{name}"), request, headers={})
        except (OSError, ValueError):  # ValueError: the name has a null character
            raise Refusal(ErrorCode.NOT_FOUND, f"there is no file {name[:80]!r}") from None
